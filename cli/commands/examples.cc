// The examples in the help and in the manual pages. A test parses each of them.
#include "cli/commands/help.h"

namespace dunlin::cli {

namespace {

constexpr const char* kExamples = R"shell(
dunlin status
dunlin status --url http://127.0.0.1:7380 --json
dunlin device list
dunlin device list down -o csv
dunlin fleet lag
dunlin fleet gaps --json
dunlin doctor
dunlin doctor --config agent.toml
dunlin console
dunlin console --browser-url https://home.example.org/dunlin
dunlin stream list
dunlin reading tail air
dunlin reading tail --json -n 0
dunlin reading append air temperature=21.5 door=open
dunlin reading export air --from 7d --every 1h > air.csv
dunlin reading export air --from 2026-11-01 --to 2026-12-01 --device pond --format jsonl
dunlin reading export air --from 2026-11-22 --to 2026-11-23 --wait-complete=2h > air.csv
dunlin reading export air --format line --compression gzip > air.lp.gz
dunlin reading import readings.csv --stream air --timezone Europe/Berlin
dunlin reading import logs/*.csv --stream roof
dunlin reading import influx-export.lp.gz
dunlin reading import bucket.csv --database home
dunlin table import sensors sensors.csv
dunlin reading delete air --where 'temperature > 100' --field temperature --reason 'power cut'
dunlin reading delete air --tag room=cellar --from 2026-11-01 --to 2026-11-02 --dry-run
dunlin reading delete 'car*' --yes
dunlin reading delete --import 3f9a2c41d07be65
dunlin reading exchange meter kwh
dunlin reading exchange meter kwh --tag place=barn --from 2026-03-05 --to 2026-03-06 --undo
dunlin stream rename air climate
dunlin stream rename air --field temp temperature
dunlin stream rename air --tag room=kitchn kitchen
dunlin correction list
dunlin correction undo 1a1f2c3d4e5f60 --reason 'the sensor was right'
dunlin correction purge 1a1f2c3d4e5f60
dunlin retention list
dunlin retention set 'volt*' --raw 90d --hourly forever
dunlin retention set '*' --database telegraf --raw 7d --hourly 365d --dry-run
dunlin retention remove 'volt*'
dunlin sql "UPDATE air SET temperature = temperature - 0.5 WHERE room = 'hall'" --reason offset
dunlin sql "SELECT device, temperature FROM air('latest')"
dunlin sql "SELECT time, temperature FROM air('1h') WHERE time >= :from" --from 7d
dunlin sql --wait-complete --format csv < report.sql
dunlin table history stock fuse
dunlin table outbox
dunlin table watch stock
dunlin node watch
dunlin table migrate migrations --dry-run
dunlin table migrate migrations --yes --wait gateways=2
dunlin table schema > schema.sql
dunlin table grant pump,well
dunlin table revoke well
dunlin table grants
dunlin kv put config/interval 10s --wait gateways=1
dunlin kv get config/interval
dunlin kv delete config/interval
dunlin kv list config/
dunlin input list pond
dunlin input show pond > inputs.toml
dunlin input test pond meter.toml
dunlin input set pond meter.toml
dunlin input set --label meters meter.toml
dunlin input remove pond meter
dunlin setting set greenhouse-7 input.host.interval=10s
dunlin setting set --cell north track.samples.flush_interval=1min log.level=
dunlin setting set pump input.meter.register.power.address=14
dunlin setting show pump
dunlin label add pump,well freezers
dunlin label remove well freezers
dunlin label list
dunlin setting diff
dunlin setting diff greenhouse-7
dunlin rule add warm "freezer.temperature > -15 for 10m" --notify ops --switch siren
dunlin rule add left "freezer.temperature{unit=left} > -15" --notify ops
dunlin rule add silent "freezer missing for 10m" --notify ops,mail --cell north
dunlin rule add battery "*.battery < 20 until > 30" --notify ops
dunlin rule add leak "increase(water.total, 1h) > 300" --notify ops
dunlin rule test "freezer.temperature > -15 for 10m" --from 7d
dunlin rule ack warm --tag unit=left
dunlin rule silence warm --for 2h --device pond --reason defrosting
dunlin rule unsilence warm
dunlin rule remove warm
dunlin rule list
dunlin formula add load "grid.watts + solar.watts" --unit W
dunlin formula add cost "increase(meter.kwh, 1d) * price.euros in Europe/Berlin"
dunlin formula list
dunlin formula remove load
dunlin sink list
dunlin sink check warehouse --from 7d
dunlin sink replay warehouse --from 2026-01-01
dunlin command run greenhouse-7 restart-input modbus --expires 1h
dunlin command run --cell north diagnose
dunlin command run pump-3 allow 2MB
dunlin reading fetch pump-3 --from 3h --to 2h
dunlin node unmetered 2h
dunlin command list 1a1f2c3d4e5f60 --output
dunlin rollout start build/packages --fleet
dunlin rollout start new.img.xz --cell north --first 5% --from old.img.xz
dunlin rollout start dunlin-agent_0.5.0_arm64.tar.gz shed
dunlin rollout list
dunlin rollout list 1a1f2c3d4e5f60
dunlin rollout pause 1a1f2c3d4e5f60
dunlin rollout resume 1a1f2c3d4e5f60
dunlin rollout stop 1a1f2c3d4e5f60
dunlin group create group.key
dunlin server
dunlin server --host fleet.example.org --dir /srv/dunlin
dunlin server --join TOKEN --host second.example.org
dunlin server backup /backup/monday
dunlin server list
dunlin server offer build/packages
dunlin server restore /backup/monday
dunlin fleet init mountain --broker broker.example.org
dunlin fleet show
dunlin fleet export > authority.crt
dunlin fleet rotate
dunlin fleet publish
dunlin fleet token greenhouse-7 --cell north > greenhouse-7.token
dunlin fleet token --uses 100 --expires 7d
dunlin fleet token --role gateway --manage
dunlin fleet serve --socket /run/dunlin-authority/authority.sock
dunlin device add greenhouse-7 --cell north
dunlin device add --list devices.csv
dunlin device add pond --micro
dunlin device add gate --gateway --manage --cell north --host gate.example.org
dunlin device renew greenhouse-7.bundle
dunlin device renew pond.credentials
dunlin device revoke greenhouse-7
dunlin device readmit greenhouse-7
dunlin device approve greenhouse-7 --replacement
dunlin device approve greenhouse-7 --new --name greenhouse-8
dunlin device log pond
dunlin device rename raspberrypi pond
dunlin device replace greenhouse-7 spare-3
dunlin device replace greenhouse-7 --undo
dunlin join TOKEN
dunlin join --token-file token --name greenhouse-7 --dir greenhouse
dunlin node renew --now
dunlin user add ada --role operator
dunlin user list
dunlin user set ada --role administrator
dunlin user remove ada
dunlin login https://gate.example.org:7443 --user ada
dunlin logout
dunlin token add telegraf --write
dunlin token add grafana --read > grafana.token
dunlin token list
dunlin token revoke telegraf
dunlin image build raspberrypi-arm64 --bundle pond.bundle --out pond.img.xz
dunlin image inspect pond.img.xz
dunlin image run pond.img.xz
dunlin snapshot save /backup/monday
dunlin snapshot restore /backup/monday
dunlin node export /media/stick/island.dunlin
dunlin node import /media/stick/island.dunlin
dunlin node quarantine list
dunlin node quarantine release 17
dunlin node quarantine discard --all
dunlin context add north https://gate.example.org:7443 --bundle ada.bundle
dunlin context use north
dunlin context list
dunlin context remove north
dunlin completion bash > ~/.bash_completion
dunlin manual /usr/local/share/man/man1
)shell";

}  // namespace

Words examples_of(const CLI::App& command) {
  if (command.get_parent() == nullptr)
    return {"dunlin status", "dunlin reading tail",
            "dunlin reading export air --from 7d --every 1h > air.csv"};
  Words found;
  std::istringstream lines(kExamples);
  for (std::string line; std::getline(lines, line);) {
    if ((line + " ").starts_with(full_name(command) + " ")) found.push_back(line);
  }
  return found;
}

}  // namespace dunlin::cli
