#include <malloc.h>
#include <unistd.h>

#include <cstdio>
#include <fstream>
#include <thread>

#include "common/api/http_api.h"
#include "common/base/data_files.h"
#include "common/base/net/host_port.h"
#include "common/base/time/wall_clock.h"
#include "common/daemon/program.h"
#include "common/feature/server_copies.h"
#include "common/ingest/series_cache.h"
#include "common/inputs/hardware/attach.h"
#include "common/inputs/sampling/sampler.h"
#include "common/inputs/sources/token_writes.h"
#include "common/inputs/trial/trial.h"
#include "common/node/node.h"
#include "common/tables/service/table_service.h"
#include "gateway/feature.h"
#include "gateway/formulas/value.h"
#include "gateway/list.h"
#include "gateway/manage/own_inputs.h"
#include "gateway/users/accounts.h"

namespace dunlin::gateway {

#define DUNLIN_DECLARE(name) Feature name##_feature(config::Table& root);
DUNLIN_FOR_EACH_FEATURE(DUNLIN_DECLARE)

namespace {

// The parts of the configuration that only gateways have.
struct GatewayConfig {
  std::vector<Feature> features;
  std::vector<inputs::ConfiguredInput> inputs;
  std::string outline;
};

// Tells a new user how to begin.
void greet(const daemon::NodeConfig& config, int port, Accounts& accounts) {
  HostPort address = HostPort::parse(config.http_listen).value_or(HostPort());
  const bool for_others = !address.is_loopback();
  if (address.host.empty() || address.host == "0.0.0.0" || address.host == "::")
    address.host = "127.0.0.1";
  const std::string url = "http://" + address.bracketed() + ":" + std::to_string(port);
  std::printf(
      "Dunlin keeps its data in %s.\nThe console is at %s/\nWrite a first reading:\n"
      "  curl '%s/write?db=home' -d 'climate,room=kitchen temperature=21.5'\n",
      config.database.data_dir.c_str(), url.c_str(), url.c_str());
  if (for_others)
    std::puts(
        "From another machine or container, add -H 'Authorization: Token TOKEN'.\n"
        "`dunlin token add NAME --write` prints such a token.");
  const Result<std::string> setup_code = accounts.setup_code(utc_now(), true);
  if (setup_code.ok() && !setup_code->empty())
    std::printf("Create the first user within a day:\n  %s/#setup=%s\n", url.c_str(),
                setup_code->c_str());
  std::fflush(stdout);
}

// Returns free memory to the system whenever the process has grown. Otherwise each of glibc's heaps
// would stay as large as the last pass over the fleet has made it.
class HeapTrimmer {
 public:
  Duration operator()() {
    constexpr long kGrowthBytes = 4 << 20;
    const long now = resident_bytes();
    lowest_ = std::min(lowest_, now);
    if (now > lowest_ + kGrowthBytes) {
      ::malloc_trim(0);
      lowest_ = resident_bytes();
    }
    return std::chrono::seconds(1);
  }

 private:
  static long resident_bytes() {
    long size = 0, resident = 0;
    std::ifstream("/proc/self/statm") >> size >> resident;
    return resident * ::sysconf(_SC_PAGESIZE);
  }
  long lowest_ = 0;
};

// Runs the features and the inputs until `stop` is requested.
Result<void> serve(LogDatabase& database, const daemon::NodeConfig& config, GatewayConfig& own,
                   const tables::StartAgreement& agreement, inputs::Sampler& sampler,
                   const std::stop_token& stop, bool is_new) {
  const std::string& data_dir = config.database.data_dir;
  node::Node& node = node::Node::of(database);
  const auto tables = tables::TableService::start(node, data_dir, agreement);
  // A write waits until the built-in tables exist, which the first command may need at once.
  if (is_new) (void)tables->dry_run("DELETE FROM kv WHERE 0");
  Context context({node, config, database.path(), tables.get(), &database, &node.control_channel(),
                   &node.disk(), &node});
  context.tables_version = [&tables] { return tables->version(); };
  context.inputs = [&sampler] { return fleet::inputs_text(sampler.states()); };
  feature::ServerCopies& copies = context.keep(std::make_unique<feature::ServerCopies>());
  copies.first_server = config.follower.empty() ? "" : config.first_server;
  copies.recovering =
      !config.issuer.empty() && ::access((data_dir + "/" + kRecoveringFile).c_str(), F_OK) == 0;
  api::HttpApi& http = api::HttpApi::attach(context);
  OwnInputs& own_inputs =
      context.keep(std::make_unique<OwnInputs>(sampler, context.problems(), config, own.outline));
  for (const Feature& feature : own.features) DUNLIN_TRY(feature.start(context));
  context.on_metrics(std::bind_front(&inputs::Sampler::add_metrics, &sampler));
  context.appender = inputs::guard_inputs(
      feature::make_appender(database, node, config.database, sampler.on_readings(), stop),
      sampler.owners(), database);
  DUNLIN_TRY(http.start());
  if (!config.http_listen.empty()) DUNLIN_TRY(http.listen(config.http_listen));
  for (const Feature& feature : own.features) {
    if (feature.serve) feature.serve(context);
  }
  own_inputs.start(std::move(own.inputs));
  if (is_new && config.database.broker_url.empty() && http.port() != 0)
    greet(config, http.port(), *context.find<Accounts>());
  const auto answer_commands = [&](FileDescriptor listener) {
    http.answer_commands(std::move(listener));
    return Result<void>();
  };
  daemon::serve_until(stop, node, config,
                      {http.port(), http.https_port(), answer_commands,
                       [&] { sampler.supervise(); }, HeapTrimmer()});
  return {};
}

Result<void> run(daemon::NodeConfig config, GatewayConfig& own, inputs::RunningInputs& running,
                 const std::stop_token& stop) {
  ingest::SeriesCache::shared().reset(ingest::SeriesCache::kGatewayBytes);
  Setup setup{config.database};
  for (const Feature& feature : own.features) {
    if (feature.prepare) feature.prepare(setup);
  }
  const bool is_new = ::access(log_file_in(config.database.data_dir).c_str(), F_OK) != 0;
  DUNLIN_ASSIGN(const std::unique_ptr<LogDatabase> database, LogDatabase::open(config.database));
  running.gate.open(*database, node::Node::of(*database));
  const Result<void> served =
      serve(*database, config, own, setup.agreement, running.sampler, stop, is_new);
  // During a reload, the inputs go on and wait at the gate.
  if (!served.ok() || !config.reloading.stop_requested()) running.sampler.stop();
  running.gate.close();
  return served;
}

daemon::Program::Run configure(inputs::RunningInputs& running, config::Table& root) {
#define DUNLIN_READ(name) name##_feature(root),
  const auto own = std::make_shared<GatewayConfig>(GatewayConfig{
      {DUNLIN_FOR_EACH_FEATURE(DUNLIN_READ)}, inputs::read_inputs(root), root.outline()});
  return [own, &running](const daemon::NodeConfig& config, const std::stop_token& stop) {
    const Result<void> ran = run(config, *own, running, stop);
    return ran.ok() ? 0 : daemon::fail_to_start(ran.error());
  };
}

Result<bool> test_inputs(const daemon::NodeConfig& node, const daemon::TestOptions& options,
                         const daemon::Program::Print& print) {
  const std::string& data_dir = node.database.data_dir;
  DUNLIN_ASSIGN(auto all,
                OwnInputs::load(node.file, data_dir, OwnInputs::stored_settings(data_dir)));
  return inputs::try_inputs(std::move(all), options, print);
}

int attach_sensors(const daemon::AttachOptions& options, const daemon::Program::Print& print) {
  const Result<std::string> data_dir = daemon::data_dir_of(options.config);
  if (!data_dir.ok()) return inputs::attach(options, {}, print);
  const fleet::Settings tested = inputs::settings_in_file(*data_dir + inputs::kTestedFile);
  return inputs::attach(options, tested.empty() ? OwnInputs::stored_settings(*data_dir) : tested,
                        print);
}

}  // namespace
}  // namespace dunlin::gateway

int main(int argc, char** argv) {
  using namespace dunlin;
  // Fix malloc's thresholds. Otherwise glibc raises them, and each thread keeps as much memory as
  // its largest response needed.
  mallopt(M_MMAP_THRESHOLD, 256 * 1024);
  mallopt(M_TRIM_THRESHOLD, 256 * 1024);
  // Let the threads share one heap for each core. With glibc's default of eight for each core,
  // each thread has its own, and no other thread can use what it has freed.
  mallopt(M_ARENA_MAX, static_cast<int>(std::max(2U, std::thread::hardware_concurrency())));
  formulas::enable();
  inputs::RunningInputs running;
  const daemon::Program program{"dunlin-gateway", Role::gateway,
                                std::bind_front(gateway::configure, std::ref(running)),
                                gateway::test_inputs, gateway::attach_sensors};
  return daemon::run_program(program, argc, argv);
}
