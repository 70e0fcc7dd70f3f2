/* SPDX-License-Identifier: Apache-2.0
 *
 * SIGTERM and SIGINT under cel_main(). */
#ifndef CEL_RT_STOP_SIGNALS_H
#define CEL_RT_STOP_SIGNALS_H

#include "rt/runtime.h"

enum { CEL__STOP_SIGNALS = 2 };

typedef struct cel__stop_signals {
        uv_signal_t handles[CEL__STOP_SIGNALS];
} cel__stop_signals;

/* Let both signals call cel_stop(). `signals` must stay in place until the runtime is freed. */
void cel__stop_signals_open(cel__stop_signals *signals, cel_runtime *runtime);
void cel__stop_signals_close(cel__stop_signals *signals);

#endif
