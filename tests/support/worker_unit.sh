#!/bin/sh
# SPDX-License-Identifier: Apache-2.0
# Runs examples/systemd-worker with a real systemd and the embedded broker. tools/check-deb runs this script in a disposable Debian.
set -eux

await()
{
        timeout 120 sh -c "until $1; do sleep 0.1; done"
}

count()
{
        echo "[ \$(journalctl -o cat -u '$1' | grep -c $2) = $3 ]"
}

trap 'journalctl -o cat -u "orders-worker@*"' EXIT
url=bus:///srv/shop/bus.db
echo 'u shop -' | systemd-sysusers -
install -d -o shop /srv/shop
cd /srv/shop
cp /worker_unit_jobs.py jobs.py
python3 -m venv --without-pip --system-site-packages .venv

install -D -m 0600 /dev/null /etc/shop/worker.env
echo "CELADON_URL=$url" >/etc/shop/worker.env
cp /usr/share/doc/celadon/examples/systemd-worker/orders-worker@.service /etc/systemd/system
systemctl enable --now orders-worker@1 orders-worker@2
await "$(count 'orders-worker@*' WORKER-READY 2)"

# A worker that has ended without `systemctl stop` is restarted.
systemctl kill --signal=HUP orders-worker@1
await "$(count orders-worker@1 WORKER-READY 2)"

# A stop waits for a handler, and lets its child processes finish.
setpriv --reuid=shop --regid=shop --clear-groups python3 -c "import celadon; celadon.publish('$url', 'orders', {'order': 17})"
await '[ -e begun ]'
systemctl stop --no-block 'orders-worker@*'
await "$(count 'orders-worker@*' WORKER-STOPPING 2)"
touch released
systemctl stop orders-worker@1 orders-worker@2
[ "$(cat booked)" = 17 ]
[ -z "$(systemctl list-units --failed --no-legend 'orders-worker@*')" ]

# An invalid command line is not restarted.
echo 'CELADON_URL=' >/etc/shop/worker.env
systemctl start orders-worker@1
await 'systemctl is-failed --quiet orders-worker@1'
[ "$(systemctl show --value -p ExecMainStatus orders-worker@1)" = 64 ]
[ "$(systemctl show --value -p NRestarts orders-worker@1)" = 0 ]

systemctl disable orders-worker@1 orders-worker@2
