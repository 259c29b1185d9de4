# shellcheck shell=bash disable=SC2154  # tests/install/guides/follow sets the variables
# Defines the steps that pages name in <!-- test: ... -->. A step prepares what a page assumes, or
# checks what its prose promises.

# ---- fleets ----

# installed MACHINE [agent] [gateway]
installed() {
  local roles=("${@:2}")
  on "$1" dunlin "${roles[@]/#/dunlin-}"
  inside usermod -aG dunlin ada
}

open_fleet() {
  installed raspberrypi agent gateway
  save $'[broker]\nurl = "mqtt://127.0.0.1:1883"\n' /etc/dunlin/conf.d/broker.toml
  inside systemctl enable --now mosquitto dunlin-gateway dunlin-agent
  arrives host
}
certified_fleet() {
  follow docs/guides/first-fleet.md "Sign in"
  on gate-1
}
two_gateways() { follow docs/guides/scale.md "Require several copies"; }

three_greenhouses() {
  local n
  installed gate-1 agent gateway
  save "broker.url = 'mqtt://127.0.0.1'" /etc/dunlin/gateway.d/broker.toml
  inside systemctl start mosquitto dunlin-gateway
  for n in 1 2 3; do
    save "node = {name = 'greenhouse-$n', data_dir = '/srv/$n'}" /srv/$n.toml
    inside systemd-run --unit greenhouse-$n --service-type notify dunlin-agent run --config /srv/$n.toml
    inside dunlin reading append air temperature=14.$n --config /srv/$n.toml
  done
  arrives air greenhouse-2
  inside systemctl stop greenhouse-2
}

postgresql_installed() {
  inside pg_createcluster --start "$(ls /usr/lib/postgresql)" guide --port 5432
}

prometheus_takes_writes() {
  save 'ARGS=--web.enable-remote-write-receiver' /etc/default/prometheus
  save 'storage: {tsdb: {out_of_order_time_window: 30d}}' /etc/prometheus/prometheus.yml
  inside systemctl start prometheus
  answers http://127.0.0.1:9090/-/ready 'is Ready'
}

# ---- checks ----

# arrives STREAM [DEVICE]: waits for a reading.
arrives() { eventually has_reading "$@"; }
has_reading() { inside dunlin sql "SELECT 'found' FROM stream_$1 ${2:+"WHERE device = '$2'"} LIMIT 1" | grep -x found; }

# answers URL TEXT: waits until the answer has the text.
answers() { eventually has_text "$@"; }
has_text() { inside curl -sS "$1" | tee -a "$out" | grep -F "$2"; }

# subscribed TOPIC STREAM [OPTION...]: publishes a value, and tells whether one has arrived yet.
subscribed() { inside mosquitto_pub -t "$1" -m '{"value": 1}' "${@:3}" && has_reading "$2"; }

# hears_room ROOM [OPTION...]: publishes for a Zigbee sensor, and looks for its tag.
hears_room() {
  inside mosquitto_pub -t "zigbee2mqtt/$1" -m '{"battery": 1}' "${@:2}" && inside dunlin sql "SELECT * FROM zigbee2mqtt" | grep -F "$1"
}

# counts_boards NUMBER: waits until queries show this many nodes under the name greenhouse-7. The
# page has renamed that device, so a new board has a suffix until it replaces the old one.
counts_boards() {
  expected="n"$'\n'$1 run_commands "dunlin sql \"SELECT count(DISTINCT node) AS n FROM host WHERE device LIKE 'greenhouse-7%'\"" ""
}

# agent_has TABLE TEXT
agent_has() { inside dunlin sql --config /etc/dunlin/agent.toml "SELECT * FROM $1" | grep -F "$2"; }

# Looks for the authority's key with the user and the mounts of the gateway and of the broker.
key_is_hidden() {
  local key=/var/lib/dunlin-authority/authority.key gateway broker
  gateway=$(inside systemctl show --value -p MainPID dunlin-gateway)
  broker=$(inside systemctl show --value -p MainPID dunlin-broker)
  inside test -s $key -a -d "/proc/$broker/root/var" -a ! -e "/proc/$broker/root$key"
  inside setpriv --reuid "$(inside stat -c %u "/proc/$gateway")" --regid dunlin --clear-groups test ! -r $key
}

refuses_a_bundle() {
  user 'dunlin fleet init valley; dunlin device add pump; sudo cp pump.bundle /etc/dunlin/'
  save "node.bundle = 'pump.bundle'" /etc/dunlin/agent.d/fleet.toml
  if inside systemctl restart dunlin-agent; then fail "the agent took the bundle"; fi
}

# ---- surroundings ----

# broker_needs_password USER PASSWORD
broker_needs_password() {
  inside mosquitto_passwd -c -b /etc/mosquitto/passwords "$@"
  inside chown mosquitto /etc/mosquitto/passwords
  save $'listener 1883\npassword_file /etc/mosquitto/passwords\n' /etc/mosquitto/conf.d/login.conf
  inside systemctl restart mosquitto
}

# certificate NAME: makes /etc/dunlin/NAME.crt and NAME.key for NAME.example.org.
certificate() {
  inside openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj "/CN=$1.example.org" \
    -addext "subjectAltName=DNS:$1.example.org" -out "/etc/dunlin/$1.crt" -keyout "/etc/dunlin/$1.key"
}

# Makes the alert for a gateway wait for two seconds instead of two minutes.
hurry_alerts() { inside sed -i 's/for: 2m$/for: 2s/' /usr/share/dunlin/prometheus/rules/alerts.yml; }

keep_restocking() {
  inside systemd-run sh -c 'while dunlin sql "UPDATE stock SET amount = amount + 1"; do sleep 1; done'
}

# new_hardware MACHINE: leaves an agent nothing but its configuration.
new_hardware() {
  on "$1"
  inside systemctl disable --now dunlin-agent
  inside rm -r /var/lib/{,private/}dunlin-agent
}

# Leaves the server nothing but its packages.
new_server() {
  inside systemctl disable --now dunlin-{gateway,authority,broker}
  inside rm -r /var/lib/{,private/}dunlin-gateway /var/lib/dunlin-authority /etc/dunlin/gateway.d
}

# carry FOLDER MACHINE: copies a folder to a machine, and goes on there.
carry() {
  inside tar -cP "$1" >/run/carried
  on "$2"
  inside tar -xP </run/carried
}

# ---- docs/guides/tables.md ----

# Starts a second agent with the files of the first, and lets it write while the gateway is stopped.
shares_without_gateway() {
  inside sh -c 'systemctl stop dunlin-gateway && systemctl restart dunlin-agent'
  inside systemd-run --unit second -E DUNLIN_NODE__NAME=second -E DUNLIN_NODE__DATA_DIR=/run/second \
    dunlin-agent run --config /etc/dunlin/agent.toml
  eventually inside dunlin kv put --data-dir /run/second away yes
  eventually agent_has kv away
  inside dunlin kv delete --data-dir /run/second away
  inside systemctl start dunlin-gateway
}

# ---- docs/guides/influxdb.md ----

# Starts InfluxDB with a day of temperatures, and with a point that is hard to export.
influxdb_with_history() {
  inside systemctl start influxdb
  eventually inside influx -execute 'CREATE DATABASE home'
  {
    seq -f '°C,entity_id=kitchen value=21.5 %.0f000000000' 1780272000 60 1780358340
    printf '%s\n' 'odd\ one,a\ b=c\,d n=9007199254740993i,whole=2,on=true,say\==" \"x\\" 1780272000000000007'
  } | inside curl -fsS 'http://127.0.0.1:8086/write?db=home' --data-binary @-
}

# Makes the gateway a server, and writes a point to an agent that joins it.
second_site_writes() {
  local expected=""
  run_commands 'sudo dunlin server' ''
  installed pond agent
  save 'http.listen = "127.0.0.1:7380"' /etc/dunlin/agent.d/site.toml
  run_commands "sudo dunlin join TOKEN
    curl -fsS --retry 5 --retry-connrefused 'http://127.0.0.1:7380/write?db=home' -d 'water level=1.25'" ''
  on raspberrypi
  # shellcheck disable=SC2034  # run_commands reads it
  expected='... water,device=pond,0,1.25'
  run_commands "influx -port 7380 -database home -format csv -execute 'SELECT mean(level) FROM water GROUP BY device'" ''
}

has_the_history_of_influxdb() {
  local port said=()
  for port in 8086 7380; do
    said+=("$(user "influx -port $port -database home -format csv -execute 'SELECT * FROM \"odd one\"; SHOW FIELD KEYS'")")
  done
  [[ ${said[0]} == *9007199254740993* && ${said[0]} == "${said[1]}" ]] || fail "the servers differ: ${said[*]}"
}

# ---- docs/guides/internet.md ----

# Lets a device join, deliver, renew and explain its revocation, while it can reach only port 443.
only_443_is_enough() {
  local expected="" name=gate-1.example.org
  installed greenhouse-7 agent
  inside ip rule add to 192.0.2.0/24 prohibit priority 20
  inside ip rule add ipproto tcp dport 443 lookup main priority 10
  if inside curl -s $name:7443 || (($? != 7)); then fail "the device reaches another port"; fi
  run_commands 'sudo dunlin join TOKEN && sudo dunlin node renew --now' ''
  inside curl -sk https://$name/v1/sign-in -H 'X-Forwarded-For: 198.51.100.1' \
    -d '{"name": "ada", "password": "a guess"}'
  inside curl -sS http://$name:443/install/none | grep -F not_found  # plain HTTP, for bare devices
  on gate-1
  inside dunlin console 2>&1 | grep -F "https://$name:443/"
  arrives host greenhouse-7
  eventually journal_has dunlin-gateway 'sign_in_failed from=192.0.2.3$'
  inside dunlin device revoke greenhouse-7
  on greenhouse-7
  eventually journal_has dunlin-agent 'the broker refuses our certificate'
  on gate-1
}
journal_has() { inside journalctl -q -o cat -u "$1" | grep "$2"; }  # UNIT PATTERN

# A stranger opens 4,000 connections, and a device joins meanwhile. Without HAProxy, the broker
# answers all of them and takes over 500 MB.
a_stranger_is_bounded() {
  # shellcheck disable=SC2034  # run_commands reads it
  local expected="" broker kilobytes
  run_commands 'sudo dunlin fleet token' ''
  broker=$(inside systemctl show --value -p MainPID dunlin-broker)
  installed pond agent
  on laptop
  save "$(<tests/install/guides/half_open.py)" /srv/half_open.py
  inside python3 /srv/half_open.py gate-1 443 4000 sh -c 'touch /srv/open; until rm /srv/done; do sleep 1; done' \
    >/run/answered 2>/dev/null &
  local stranger=$!
  eventually inside test -e /srv/open
  on pond
  run_commands 'sudo dunlin join TOKEN' ''
  on laptop
  inside touch /srv/done
  wait $stranger
  on gate-1
  kilobytes=$(inside grep -oP 'VmHWM:\s*\K\d+' "/proc/$broker/status")
  echo "the broker has answered $(</run/answered) connections, and has taken $kilobytes kB"
  (($(</run/answered) == 1000 && kilobytes < 200000)) || fail "the proxy has another bound"
}

# Starts the test server of Let's Encrypt, which checks port 80 as the real one does.
pebble_is_lets_encrypt() {
  certificate console
  save '{"pebble": {"listenAddress": ":14000", "managementListenAddress": ":15000", "httpPort": 80,
    "certificate": "/etc/dunlin/console.crt", "privateKey": "/etc/dunlin/console.key"}}' /srv/pebble.json
  inside systemd-run -E PEBBLE_VA_NOSLEEP=1 -E PEBBLE_WFE_NONCEREJECT=0 pebble -config /srv/pebble.json
  inside sh -c 'cat /etc/dunlin/console.crt >>/etc/ssl/certs/ca-certificates.crt'
  save $'server = https://console.example.org:14000/dir\n' /etc/letsencrypt/cli.ini -a
  eventually inside curl -fs https://console.example.org:15000/roots/0 -o /srv/public-root.crt
}

# Tells whether a client that trusts only the public authority gets certbot's latest certificate.
shows_the_latest_certificate() {
  local name=gate-1.example.org
  inside openssl s_client -connect $name:443 -CAfile /srv/public-root.crt -verify_hostname $name \
    -verify_return_error </dev/null | openssl x509 | inside cmp - /etc/letsencrypt/live/$name/cert.pem
}

a_renewal_needs_no_restart() {
  local before
  eventually shows_the_latest_certificate
  before=$(inside systemctl show -p InvocationID dunlin-gateway)
  inside certbot renew --force-renewal --no-random-sleep-on-renew
  inside test -e /etc/letsencrypt/archive/gate-1.example.org/cert2.pem
  eventually shows_the_latest_certificate
  [[ $(inside systemctl show -p InvocationID dunlin-gateway) == "$before" ]] || fail "the gateway has restarted"
  if journal_has dunlin-gateway certificate_not_read; then fail "the gateway warns"; fi
  inside setpriv --reuid nobody --regid nogroup --clear-groups test ! -r /etc/dunlin/public.pem
  on pond
  inside dunlin node renew --now
}

# ---- docs/guides/inputs.md ----

# Starts the two devices that the examples poll.
meter_and_inverter() {
  inside sh -c 'ip address add 192.168.1.20 dev lo && ip address add 192.168.1.30 dev lo'
  save "$(<tests/install/guides/devices.py)" /srv/devices.py
  inside systemd-run python3 /srv/devices.py
  answers http://192.168.1.30/ P_PV
}

# Provides the files that the examples read, with sensors in /sys as the kernel shows them.
input_sources() {
  open_fleet
  certificate sensors
  save "$least_agent" /etc/dunlin/agent.toml
  save "track = [{name = 'samples', flush_interval = '100ms'}]" /etc/dunlin/agent.d/quick.toml
  inside bash -e <<'TEXT'
put() { mkdir -p "${1%/*}" && printf '%s\n' "${@:2}" >"$1"; }
put /etc/dunlin/sensors.password secret
put /srv/air.csv time,temperature 2026-06-01T12:00:00Z,21.5 2026-06-01T12:00:10Z,21.6
put /srv/station.csv 'Station 4' 'date;time;temp' '2026-06-01;12:00;21,5'
mount -t tmpfs tmpfs /sys/class
mount -t tmpfs tmpfs /sys/bus
put /sys/class/thermal/thermal_zone0/type cpu-thermal
put /sys/class/thermal/thermal_zone0/temp 45000
put /sys/class/hwmon/hwmon0/name ina219
put /sys/class/hwmon/hwmon0/curr1_input 120
put /sys/bus/iio/devices/iio:device0/name ads1015
put /sys/bus/iio/devices/iio:device0/in_voltage0_input 1200
put /sys/bus/w1/devices/28-0000075c0a1f/w1_slave \
  '72 01 4b 46 7f ff 0e 10 57 : crc=57 YES' '72 01 4b 46 7f ff 0e 10 57 t=23125'
systemctl restart dunlin-agent
TEXT
}
