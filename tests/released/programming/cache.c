/* SPDX-License-Identifier: Apache-2.0
 *
 * A price that takes a while to find out is kept in memcached for five minutes: build/examples/programming/cache localhost */
#include <celadon/celadon.h>
#include <stdio.h>
#include <string.h>

static int ask_supplier(cel_ctx *ctx, char price[20])
{
        snprintf(price, 20, "42.50");
        return cel_sleep_ms(ctx, 10); /* suppliers take their time */
}

static int find_price(cel_ctx *ctx, cel_memcached *cache, const char *key)
{
        cel_auto_free cel_memcached_value *kept = NULL;
        char price[20];

        int r = cel_memcached_get(ctx, cache, key, &kept);
        if (r > 0) {
                printf("%s: %s, from the cache\n", key, kept->data);
                return 0;
        }
        r = ask_supplier(ctx, price); /* it is not there, or the cache is away */
        if (r < 0)
                return r;
        printf("%s: %s, from the supplier\n", key, price);
        cel_memcached_set(ctx, cache, key, price, strlen(price), 300); /* if it fails, we ask again */
        return 0;
}

static int run(cel_ctx *ctx, void *servers)
{
        cel_auto(cel_memcached) *cache = NULL;

        int r = cel_memcached_open(ctx, &(cel_memcached_options){.servers = servers}, &cache);
        if (r >= 0)
                r = find_price(ctx, cache, "price of tea");
        if (r >= 0)
                r = find_price(ctx, cache, "price of tea");
        return r;
}

int main(int argc, char **argv)
{
        return cel_main(run, argc > 1 ? argv[1] : NULL);
}
