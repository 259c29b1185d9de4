#include <malloc.h>

#include "common/api/http_api.h"
#include "common/runtime/node.h"
#include "common/runtime/program.h"
#include "common/runtime/summariser.h"
#include "common/runtime/tables/table_service.h"
#include "common/runtime/version.h"

namespace {

using namespace dunlin;

// Runs the gateway: replicates the agents' logs and serves HTTP queries until stopped.
int run(const runtime::NodeConfig& config, std::stop_token stop) {
  Result<std::unique_ptr<Database>> database = Database::open(config.database);
  if (!database.ok()) return runtime::fail_to_start(database.error());
  std::unique_ptr<runtime::TableService> tables =
      runtime::TableService::start((*database)->node(), config.database.data_dir);
  Result<std::unique_ptr<api::HttpApi>> http = api::HttpApi::start(
      (*database)->node(),
      {config.http_listen,
       (*database)->path(),
       kVersion,
       kRevision,
       {},
       config.log_level,
       config.log_format,
       config.http_exposed,
       config.http_hosts,
       config.https_listen,
       {config.member_files.certificate, config.member_files.key, config.member_files.authority,
        config.browser_certificate, config.browser_key},
       config.database.cells,
       config.issuer,
       config.http_readings,
       tables.get()});
  if (!http.ok()) return runtime::fail_to_start(http.error());
  {
    // The summariser must stop before the database closes. SQLite does not remove a WAL that still
    // has a reader.
    const runtime::Summariser summariser((*database)->path());
    runtime::serve_until(stop, **database, config,
                         {(*http)->port(), (*http)->https_port(), [&](FileDescriptor listener) {
                            (*http)->answer_commands(std::move(listener));
                            return Result<void>();
                          }});
  }
  http->reset();
  tables.reset();  // stop the tables first, so that a running write can still reach the log
  (*database)->close();
  return 0;
}

}  // namespace

int main(int argc, char** argv) {
  // Fix malloc's thresholds. Otherwise glibc raises them, and each thread keeps as much memory as
  // its largest response needed.
  mallopt(M_MMAP_THRESHOLD, 256 * 1024);
  mallopt(M_TRIM_THRESHOLD, 256 * 1024);
  const runtime::Program program{"dunlin-gateway", Role::gateway,
                                 [](config::Table&) { return run; }};
  return runtime::run_program(program, argc, argv);
}
