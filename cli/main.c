/* SPDX-License-Identifier: Apache-2.0
 *
 * celadon VERB … */
#include "cli/cli.h"

#include <malloc.h>

/* glibc keeps what it has once had of large blocks, in pieces, and after many messages that is several times what is in use. Blocks of
 * this size it gives back at once, and of the rest what is free at the end. */
enum { LARGE_BLOCK_BYTES = 128 * 1024, FREE_BYTES_MAX = 2 * 1024 * 1024 };

typedef struct job {
        bool version, json;
} job;

static const char *check_version_flags(const void *arg)
{
        const job *j = arg;

        return j->json && !j->version ? "--json stands behind a verb, or beside --version" : NULL;
}

static int tell_version(const cli_verb *verb, int argc, char **argv)
{
        job j = {0};
        int status = cli_read_arguments(verb, argc, argv, &j);

        if (status >= 0)
                return status;
        if (!j.version) {
                cli_print_help(stderr, verb);
                return CLI_USAGE;
        }
        if (j.json)
                cli_print_json(stdout, json_pack("{s:s}", "version", CELADON_VERSION));
        else
                puts("celadon " CELADON_VERSION);
        return 0;
}

const cli_verb cli_root = {
        .name = "",
        .summary = "a bridge between RabbitMQ and web services, and the tools around it",
        .about = "Celadon connects web services with RabbitMQ: what is on a queue becomes HTTP requests, and "
                 "requests become messages (celadon bridge). It also calls methods and sends notifications "
                 "as oslo.messaging does, and helps to see what goes on.\n\n"
                 "`celadon VERB --help` tells more.\n\n"
                 "Defaults for --url, --exchange, --timeout, --management and --admin may stand in "
                 "$XDG_CONFIG_HOME/celadon/config.yaml or /etc/celadon/config.yaml, on lines such as `url: "
                 "rabbit://host`. CELADON_URL comes before these.",
        .flags = (const cli_value[]){{"version", 'V', NULL, CLI_SWITCH(job, version),
                                      .help = "print the version"},
                                     {CLI_FLAG_JSON(job, json)},
                                     {0}},
        .ends = {.remote = CLI_USUAL,
                 .timeout = CLI_USUAL,
                 .transport = CLI_USUAL,
                 .output = CLI_USUAL,
                 .config = CLI_USUAL,
                 .interrupted = CLI_USUAL},
        .examples = (const cli_example[]){{"is all well here?", "celadon doctor"},
                                          {"what nova says",
                                           "celadon listen --exchange nova --pool me --count 1"},
                                          {"its events as HTTP requests, once this finds nothing wrong",
                                           "celadon bridge check bridge.yaml --online"},
                                          {0}},
        .verbs = (const cli_verb *const[]){&cli_bench, &cli_bridge, &cli_bus, &cli_call, &cli_cast,
                                           &cli_complete, &cli_completion, &cli_doctor, &cli_help,
                                           &cli_listen, &cli_man, &cli_notify, &cli_ping, &cli_top, NULL},
        .check = check_version_flags,
        .run = tell_version,
};

int main(int argc, char **argv)
{
        mallopt(M_MMAP_THRESHOLD, LARGE_BLOCK_BYTES);
        mallopt(M_TRIM_THRESHOLD, FREE_BYTES_MAX);
        return cli_finish(cli_run_verb(&cli_root, argc, argv));
}
