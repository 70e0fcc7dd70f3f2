/* SPDX-License-Identifier: Apache-2.0 */
#include "notify/queue_arguments.h"

#include "base/broker_error.h"
#include "driver/options.h"

/* Unless the options or the URL choose a type, a pool is a classic queue, whatever the virtual host's default is. */
int cel__listener_arguments(const cel_headers *of_url, const cel_notification_listener_options *options,
                            cel_headers **ret_arguments)
{
        cel_auto(cel_headers) *arguments = NULL;
        bool quorum = options->pool && options->pool_quorum;
        bool follows_url = of_url && !quorum;
        int r = follows_url ? cel_headers_copy(of_url, &arguments) : cel_headers_new(&arguments);

        if (r >= 0 && options->pool && !follows_url)
                r = cel_headers_set_str(arguments, "x-queue-type", quorum ? "quorum" : "classic");
        if (r >= 0 && quorum)
                r = cel_headers_set_int(arguments, "x-delivery-limit", CEL__DELIVERY_LIMIT_NONE);
        if (r >= 0 && options->single_active_consumer)
                r = cel_headers_set_bool(arguments, "x-single-active-consumer", true);
        if (r >= 0)
                *ret_arguments = CEL_TAKE(arguments);
        return r;
}

int cel__listener_arguments_at(const char *url, const cel_notification_listener_options *options,
                               cel_headers **ret_arguments, bool *ret_auto_delete)
{
        cel_auto(cel__url) *parsed = NULL;
        cel__driver_settings settings;
        rabbit_options of_url;
        char why[512];
        int r = cel__url_parse(url, &parsed, why, sizeof(why));

        if (r >= 0)
                r = rabbit_options_read(parsed, &of_url, why, sizeof(why));
        if (r >= 0)
                r = settings_make(&of_url, &settings);
        if (r < 0)
                return r;
        *ret_auto_delete = options->auto_delete || settings.auto_delete;
        r = cel__listener_arguments(settings.arguments, options, ret_arguments);
        settings_fini(&settings);
        return r;
}
