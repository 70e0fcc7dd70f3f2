/* SPDX-License-Identifier: Apache-2.0 */
#include "base/log_subject.h"

#include <celadon/worker.h>

_Thread_local const char *cel__log_subject;

const char *cel_log_subject(void)
{
        return cel__log_subject;
}
