#!/bin/sh
# Create the virtual host, its policy and its users. Run this script once, on one node, in the folder that has the passwords.
set -eu

rabbitmqctl add_vhost shop

# After a node failure, RabbitMQ redelivers unacknowledged events after 5 s instead of 60 s.
rabbitmqctl set_policy -p shop --apply-to quorum_queues --priority=-1 failover '.*' '{"consumer-disconnected-timeout": 5000}'

# The bridges' user gets its permissions from definitions.json.
rabbitmqctl add_user celadon <celadon.password

# Your services may only publish.
rabbitmqctl add_user publisher <publisher.password
rabbitmqctl set_permissions -p shop publisher '^$' '^amq\.topic$' '^$'

# The user for `celadon bridge doctor` sees the queues, but can neither publish nor consume.
rabbitmqctl add_user monitoring <monitoring.password
rabbitmqctl set_user_tags monitoring monitoring
rabbitmqctl set_permissions -p shop monitoring '^$' '^$' '^$'
