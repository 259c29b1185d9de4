// The examples in the help and in the manual pages. A test parses each of them.
#include "cli/commands/help.h"

namespace dunlin::cli {

namespace {

constexpr const char* kExamples = R"shell(
dunlin status
dunlin status --url http://127.0.0.1:7380 --json
dunlin nodes
dunlin nodes down -o csv
dunlin lag
dunlin gaps --json
dunlin doctor
dunlin doctor --config agent.toml
dunlin console
dunlin console --browser-url https://home.example.org/dunlin
dunlin streams
dunlin tail air
dunlin tail --json -n 0
dunlin append air temperature=21.5 door=open
dunlin export air --from 7d --every 1h > air.csv
dunlin export air --from 2026-11-01 --to 2026-12-01 --device pond --format jsonl
dunlin export air --from 2026-11-22 --to 2026-11-23 --wait-complete=2h > air.csv
dunlin export air --format line --compression gzip > air.lp.gz
dunlin import readings.csv --stream air --timezone Europe/Berlin
dunlin import influx-export.lp.gz
dunlin import bucket.csv --database home
dunlin import sensors.csv --table sensors
dunlin delete air --where 'temperature > 100' --field temperature --reason 'power cut'
dunlin delete air --tag room=cellar --from 2026-11-01 --to 2026-11-02 --dry-run
dunlin delete 'car*' --yes
dunlin delete --import 3f9a2c41d07be65
dunlin rename air climate
dunlin rename air --field temp temperature
dunlin rename air --tag room=kitchn kitchen
dunlin corrections list
dunlin corrections undo 1a1f2c3d4e5f60 --reason 'the sensor was right'
dunlin corrections purge 1a1f2c3d4e5f60
dunlin retention list
dunlin retention set 'volt*' --raw 90d --hourly forever
dunlin retention set '*' --database telegraf --raw 7d --hourly 365d --dry-run
dunlin retention remove 'volt*'
dunlin sql "UPDATE air SET temperature = temperature - 0.5 WHERE room = 'hall'" --reason offset
dunlin sql "SELECT name, value FROM latest('air', 'temperature')"
dunlin sql --wait-complete --format csv < report.sql
dunlin history stock fuse
dunlin outbox
dunlin watch stock
dunlin events
dunlin migrate migrations --dry-run
dunlin migrate migrations --yes --wait gateways=2
dunlin schema > schema.sql
dunlin put config/interval 10s --wait gateways=1
dunlin get config/interval
dunlin del config/interval
dunlin keys config/
dunlin set greenhouse-7 input.host.interval=10s
dunlin set --cell north track.samples.flush_interval=1min log.level=
dunlin set pump input.meter.register.power.address=14
dunlin config pump
dunlin label add pump,well freezers
dunlin label remove well freezers
dunlin label list
dunlin diff
dunlin diff greenhouse-7
dunlin rule add warm "freezer.temperature > -15 for 10m" --notify ops --switch siren
dunlin rule add left "freezer.temperature{unit=left} > -15" --notify ops
dunlin rule add silent "freezer missing for 10m" --notify ops,mail --cell north
dunlin rule add battery "*.battery < 20 until > 30" --notify ops
dunlin rule test "freezer.temperature > -15 for 10m" --from 7d
dunlin rule ack warm --tag unit=left
dunlin rule silence warm --for 2h --device pond --reason defrosting
dunlin rule unsilence warm
dunlin rule remove warm
dunlin rule list
dunlin sink list
dunlin sink check warehouse --from 7d
dunlin sink replay warehouse --from 2026-01-01
dunlin run greenhouse-7 restart-input modbus --expires 1h
dunlin run --cell north diagnose
dunlin run pump-3 allow 2MB
dunlin fetch pump-3 --from 3h --to 2h
dunlin free 2h
dunlin results 1a1f2c3d4e5f60 --output
dunlin update new.img.xz --cell north --first 5% --from old.img.xz
dunlin update dunlin-agent-arm64.tar.xz shed
dunlin rollout
dunlin rollout 1a1f2c3d4e5f60 --pause
dunlin rollout 1a1f2c3d4e5f60 --stop
dunlin server
dunlin server --host fleet.example.org --dir /srv/dunlin
dunlin server backup /backup/monday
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
dunlin device add gate --gateway --manage --cell north --host gate.example.org
dunlin device renew greenhouse-7.bundle
dunlin device revoke greenhouse-7
dunlin device readmit greenhouse-7
dunlin device approve greenhouse-7 --replacement
dunlin device approve greenhouse-7 --new --name greenhouse-8
dunlin device replace greenhouse-7 spare-3
dunlin device replace greenhouse-7 --undo
dunlin join TOKEN
dunlin join --token-file token --name greenhouse-7 --dir greenhouse
dunlin renew --now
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
dunlin log export /media/stick/island.dunlin
dunlin log import /media/stick/island.dunlin
dunlin quarantine list
dunlin quarantine release 17
dunlin quarantine discard --all
dunlin context add north https://gate.example.org:7443 --bundle ada.bundle
dunlin context use north
dunlin context list
dunlin context remove north
dunlin completion bash > ~/.bash_completion
dunlin manual /usr/local/share/man/man1
dunlin version
)shell";

}  // namespace

Words examples_of(const CLI::App& command) {
  if (command.get_parent() == nullptr)
    return {"dunlin status", "dunlin tail", "dunlin export air --from 7d --every 1h > air.csv"};
  Words found;
  std::istringstream lines(kExamples);
  for (std::string line; std::getline(lines, line);) {
    if ((line + " ").starts_with(full_name(command) + " ")) found.push_back(line);
  }
  return found;
}

}  // namespace dunlin::cli
