/* SPDX-License-Identifier: Apache-2.0
 *
 * The version of these headers, and that of the library that a program runs with. docs/reference/compatibility.md says what stays from one version
 * to the next. */
#ifndef CELADON_VERSION_H
#define CELADON_VERSION_H

#include <celadon/base.h>

#define CEL_VERSION_MAJOR 0
#define CEL_VERSION_MINOR 18
#define CEL_VERSION_PATCH 0

/* A version as one number that grows: `#if CEL_VERSION >= CEL_VERSION_OF(0, 2, 0)`. */
#define CEL_VERSION_OF(major, minor, patch) ((major)*1000000 + (minor)*1000 + (patch))
#define CEL_VERSION                         CEL_VERSION_OF(CEL_VERSION_MAJOR, CEL_VERSION_MINOR, CEL_VERSION_PATCH)

CEL_BEGIN

/* The library's CEL_VERSION. It is greater than the program's when the library was updated after the program was built. */
CEL_API int cel_version(void);

CEL_END

#endif
