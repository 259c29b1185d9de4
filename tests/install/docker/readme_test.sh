#!/usr/bin/env bash
# Runs the commands of docker/README.md, section by section, and checks their effects.
# Takes the files of ./package. With DUNLIN_BINARIES=source, Docker compiles the programs of the images.
#
# check: long root preset=package
# check:   packages=arch-test,iproute2,iptables,mmdebstrap,runc,slirp4netns,util-linux
set -euo pipefail
[[ -n ${DUNLIN_OUTER_NETWORK:-} ]] || ./package
# shellcheck source=tests/install/docker/engine.sh
source "$(dirname "${BASH_SOURCE[0]}")/engine.sh"
programs=$root/build/package
host=198.18.73.1
account='"name": "ada", "password": "a long password"'

# becomes TEXT COMMAND...: waits until the command succeeds, and logs the text.
becomes() {
  until_true 180 "${@:2}" || { (set -x && "${@:2}") || true; fail "timeout: $1"; }
  step "$1"
}
prints() { [[ $("${@:2}") == *"$1"* ]]; }  # TEXT COMMAND...

# section HEADING: runs the commands below a heading of the README.
section() {
  awk -v heading="## $1" '/^## / { here = $0 == heading } /^```/ { on = $0 == "```sh"; next } here && on' README.md |
    sed "s/server.example.org/$host/" >"$work/section.sh"
  [[ -s $work/section.sh ]] || fail "docker/README.md has no commands under: $1"
  timeout 2h bash -euxo pipefail "$work/section.sh" </dev/null &>"$work/section.log" ||
    { tail -n 40 "$work/section.log" >&2 && fail "a command failed under: $1"; }
  echo "$1" >>"$work/sections"
  step "README: $1"
}

# ---- the machines ----

prepare_images() {
  local each
  import_base
  check_out
  cd "$checkout/docker"
  if [[ ${DUNLIN_BINARIES:-} != source ]]; then
    prebuilt
    sed -i 's/^ARG BINARIES=source/ARG BINARIES=prebuilt/' Dockerfile
  fi
  for each in prometheus grafana postgresql; do
    docker build -q --target $each -t "$(sed -n "s/^ *image: \(.*${each%ql}:.*\)/\1/p" ./*.yaml)" ../tests/install/docker >/dev/null
  done
  sed -i 's/_interval: 15s/_interval: 1s/' prometheus/prometheus.yml
}

# Makes the network of another machine, which has the devices and the administrator's browser.
prepare_outside() {
  ip netns add outside
  ip link add lan type veth peer name lan netns outside
  ip address add $host/24 dev lan
  ip link set lan up
  ip -n outside -batch - <<<$'address add 198.18.73.2/24 dev lan\nlink set lan up\nlink set lo up'
}
outside() { CURL_CA_BUNDLE=dunlin-ca.crt nsenter --net=/run/netns/outside "$@"; }
inside() { docker exec "dunlin-$1-1" "${@:2}"; }  # SERVICE COMMAND...

api() {  # PATH [JSON]: asks with the browser's cookies
  outside curl -sS --fail-with-body -m 30 -b "$work/cookies" -c "$work/cookies" -H 'X-Requested-With: test' \
    "https://$host:7443$1" ${2:+--json "$2"}
}
join() {  # NAME TOKEN
  local code=0
  outside "$programs/bin/dunlin" join "$2" --name "$1" --dir "$work/$1" &>"$work/join.log" || code=$?
  [[ ! -f $work/$1/agent.pid ]] || helpers+=("$(<"$work/$1/agent.pid")")
  ((code == 0)) || fail "$1 cannot join: $(<"$work/join.log")"
  step "$1 has joined from outside Docker"
}
append() { "$programs/bin/dunlin" reading append "${@:2}" --data-dir "$work/$1/agent" >/dev/null; }  # DEVICE STREAM FIELD=VALUE

# ---- effects ----

answer_is() { [[ $(inside server dunlin sql -o csv "$2" | tail -n +2 | tr -d '\r') == "$1" ]]; }
fires() { append "$2" "$1" level=9 && prints "\"$2\"" api "/v1/alerts?rule=$1"; }  # RULE DEVICE

# These two ask as Grafana's data sources do.
source_url() { grep -o "http://$1:.*" grafana/provisioning/datasources/dunlin.yml; }
prometheus_has() {
  inside grafana curl -fsS "$(source_url prometheus)/api/v1/query" --data-urlencode "query=$1" |
    jq -en 'input.data.result | length > 0' >/dev/null
}
influxql() {
  inside grafana curl -fsSG -u "grafana:$(inside grafana printenv DUNLIN_READ_TOKEN)" \
    "$(source_url server)/query?db=dunlin" --data-urlencode "q=$1"
}

# fleet_works WORD: lets a new device join, and sets a new rule and a setting. The word names the
# device, the rule and a stream, so that nothing from an earlier round can pass for an effect.
fleet_works() {
  becomes "the administrator is signed in" prints '"ada"' api /v1/session
  becomes "the gateway has its broker" prints 'broker connected' inside server dunlin-gateway healthcheck
  join "$1" "$(api /v1/join-tokens '{}' | jq -r .token)"
  append pond "$1" level=1
  append "$1" "$1" level=2
  until_true 60 docker exec shed dunlin reading append "$1" level=4 >/dev/null || fail "the device in Docker does not run"
  becomes "the gateway has the readings of old and new devices" answer_is 1 "SELECT sum(level) = 7 FROM $1"
  becomes "Grafana's data source has them" prints ',7' influxql "SELECT sum(level) FROM $1"
  becomes "PostgreSQL has them once" prints yes inside postgresql psql -Atc \
    "SELECT 'yes' FROM dunlin.stream_$1 HAVING sum(level) = 7"
  becomes "Prometheus has them once" prometheus_has \
    "sum(sum_over_time(dunlin_reading{stream=\"$1\"}[1h])) == 7"
  inside server dunlin rule add "$1" "$1.level > 8" >/dev/null
  becomes "a new rule fires for the old device" fires "$1" pond
  becomes "the first rule fires for the new device" fires fresh "$1"
  inside server dunlin setting set "$1" log.level=debug >/dev/null
  becomes "a setting takes effect" grep -q level=debug "$work/$1/agent.log"
  becomes "Prometheus has the new device's lag" prometheus_has \
    "dunlin_node_lag_seconds and on (node) dunlin_node_info{name=\"$1\"}"
  becomes "Prometheus evaluates our rules" prometheus_has dunlin:fleet:agents
}

refuses() { [[ $("$@" -s -o /dev/null -w '%{http_code}') == 401 ]] || fail "a stranger is not refused: $*"; }
strangers_cannot_read() {
  local path address
  for path in /metrics /v1/nodes '/query?db=dunlin&q=SHOW+MEASUREMENTS'; do
    refuses outside curl "https://$host:7443$path"
    refuses inside grafana curl "http://server:7380$path"
  done
  address=$(docker inspect -f '{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}' dunlin-prometheus-1)
  inside grafana curl -fsS "http://$address:9090/-/ready" >/dev/null
  # Only the default route may match.
  prints "dev tap0" ip route get "$address" || fail "this machine has a route to Prometheus"
  [[ -z $(docker port dunlin-prometheus-1) ]] || fail "Prometheus has a published port"
  ! prints GF_AUTH_ANONYMOUS inside grafana env || fail "Grafana admits strangers"
  ! GRAFANA_PASSWORD='' docker compose config &>/dev/null || fail "Grafana may start with its default password"
  step "strangers cannot read"
}

key_is_private() {
  local program user
  inside server test -s authority/authority.key
  for program in dunlin-gateway mosquitto; do
    user=$(docker top dunlin-server-1 -o pid,uid,gid,comm | awk -v name=$program '$4 == name { print $2 ":" $3; exit }')
    prints private docker exec --user "$user" dunlin-server-1 sh -c \
      'test -r authority/authority.key || test -w . || echo private' || fail "$program can read or replace the key"
  done
  step "gateway and broker cannot read the authority's key"
}

# Runs the guide's script for certbot twice, as certbot does. The part `guides` has the real certbot.
# shellcheck disable=SC2016  # the backquotes are fences
a_certificate_renews_without_a_restart() {
  local round gateway live=$work/live
  mkdir "$live"
  sed -n '/^```sh check=tests.install.docker/,/^```$/{ /^```/!p }' ../docs/guides/internet.md >"$work/deploy.sh"
  for round in first renewed; do
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=$round \
      -addext subjectAltName=DNS:public.test -out "$live/fullchain.pem" -keyout "$live/privkey.pem" 2>/dev/null
    RENEWED_LINEAGE=$live sh "$work/deploy.sh"
    if [[ $round == first ]]; then
      sed -n '/^# .*certificate.toml/,/^```$/{ /^```/!{ s|/etc/|/var/lib/|; p } }' ../docs/guides/internet.md |
        docker compose exec -T server tee gateway.d/certificate.toml >/dev/null
      docker compose restart server 2>/dev/null
    fi
    becomes "the server shows the $round certificate" prints alive outside curl -s \
      --cacert "$live/fullchain.pem" --connect-to "::$host:" https://public.test:7443/healthz
    gateway+=$(docker top dunlin-server-1 -o pid,comm | grep dunlin-gateway)$'\n'
  done
  [[ $(printf %s "$gateway" | uniq | wc -l) == 1 ]] || fail "the gateway has restarted"
  inside server rm gateway.d/certificate.toml public.pem
}

images_are_confined() {
  local image
  for image in dunlin-server dunlin-agent; do
    [[ -z $(docker run --rm $image bash -c 'command -v curl wget cc g++ git') ]] || fail "$image has tools"
  done
  [[ $(docker exec shed id -u) == 7380 ]] || fail "the agent runs as root"
}

images_are_small() {
  adds_at_most dunlin-server 60
  adds_at_most dunlin-agent 35
}

stops_well() {  # CONTAINER
  becomes "$1 is healthy" prints '"healthy"' docker inspect -f '{{json .State.Health.Status}}' "$1"
  docker stop "$1" >/dev/null
  [[ $(docker inspect -f '{{.State.ExitCode}} {{.RestartCount}}' "$1") == "0 0" ]] || fail "$1 did not run and stop normally"
}

# ---- the whole run ----

trap clean_up EXIT
trap 'exit 130' INT TERM HUP
prepare_machine
prepare_outside
start_engine
step "$(dockerd --version), $(docker compose version)"
prepare_images

section "One container"
becomes "the server is ready" prints 'The server is ready.' docker compose logs server
docker compose logs server >"$work/server.log"
token=$(grep -oPm1 'dunlin join \K\S+' "$work/server.log") || fail "the log has no line for devices"
code=$(grep -oPm1 "https://$host:7443/#setup=\K[\w-]+" "$work/server.log") || fail "the log has no link"
refuses outside curl "https://$host:7443/v1/nodes"
join pond "$token"
api /v1/setup "{\"code\": \"$code\", $account}" >/dev/null
mkdir -p ../build && cp -r "$root/build/packages" ../build
section "Add devices with one line"
script=$(outside curl -fsS "http://$host:7443/install/install.sh" | sha256sum)
grep -q "${script%% *}" "$work/section.log" || fail "the line lacks the checksum of the script"
section "A device in a container"
section "Prometheus and Grafana"
section "PostgreSQL"
fleet_works fresh
strangers_cannot_read
key_is_private
images_are_confined
a_certificate_renews_without_a_restart

docker compose kill -s HUP server prometheus 2>/dev/null
docker kill -s HUP shed >/dev/null
stop_engine
start_engine
step "restarted the engine after SIGHUP"
fleet_works restarted

inside server dunlin reading append only_here level=3 >/dev/null  # no device can send this reading again
section "Back up"
append pond after_backup level=5
becomes "the gateway has a reading that the backup lacks" answer_is 1 "SELECT count(*) FROM after_backup"
section "Remove"
[[ $(docker volume ls -q) == shed ]] || fail "a volume of the server is left"
section "Restore"
api /v1/sign-in "{$account}" >/dev/null
answer_is 1 "SELECT count(*) FROM only_here" || fail "a reading of the backup is missing"
becomes "the device has sent the newer reading again" answer_is 1 "SELECT count(*) FROM after_backup"
fleet_works restored
key_is_private

sed -i 's/^ARG VERSION=.*/ARG VERSION=next/' Dockerfile
section "Upgrade"
prints version:next docker inspect -f '{{.Config.Labels}}' dunlin-server-1 || fail "the server has the old image"
append pond upgraded level=1
becomes "readings arrive after the upgrade" answer_is 1 "SELECT count(*) FROM upgraded"
becomes "Prometheus has no alerts" prometheus_has 'absent(ALERTS) and on () up == 1'
section "A second server"
becomes "all devices know the second server" prints 'All devices know' inside server dunlin server list
becomes "the second server has the readings" prints 1 docker exec second-server-1 dunlin sql "SELECT level FROM upgraded"
docker compose -f compose.yaml -p second down --volumes 2>/dev/null
stops_well shed
stops_well dunlin-server-1
section "Remove"
rm .env

section "A gateway alone"
refuses curl http://localhost:7380/v1/nodes
code=$(grep -oPm1 '#setup=\K[\w-]+' "$work/section.log")
curl -fsS -H 'X-Requested-With: test' http://localhost:7380/v1/setup --json "{\"code\": \"$code\", $account}" >/dev/null
stops_well dunlin
docker rm dunlin >/dev/null
section "One container"
api /v1/sign-in "{$account}" >/dev/null
answer_is server,kitchen,21.5 "SELECT device, room, temperature FROM climate" || fail "the server lacks the lone gateway's reading"
join grown "$(api /v1/join-tokens '{}' | jq -r .token)"
key_is_private
section "Remove"
DUNLIN_HOST=localhost section "One container"
"$programs/bin/dunlin" join "$(inside server dunlin fleet token)" --name laptop --dir "$work/laptop"
helpers+=("$(<"$work/laptop/agent.pid")")

awk '/^## / { heading = substr($0, 4) } /^```sh/ { print heading }' README.md | sort -u |
  diff - <(sort -u "$work/sections") || fail "a section of docker/README.md has not run"
images_are_small
step passed
