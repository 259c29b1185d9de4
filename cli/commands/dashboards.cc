#include <cstdio>
#include <fstream>
#include <memory>

#include "cli/commands/commands.h"
#include "cli/dashboards/grafana.h"

namespace dunlin::cli {

namespace {

Result<int> write_dashboards(const std::string& folder) {
  for (const Dashboard& dashboard : dashboards()) {
    const std::string path = folder + "/" + dashboard.name + ".json";
    std::ofstream file(path, std::ios::binary | std::ios::trunc);
    file << grafana_json(dashboard);
    file.close();
    if (!file) return {Errc::io, "cannot write " + path};
    std::printf("%s\n", path.c_str());
  }
  return kOk;
}

}  // namespace

void add_dashboards_command(CLI::App& app, Command& chosen) {
  const auto folder = std::make_shared<std::string>();
  CLI::App* command = app.add_subcommand("dashboards", "Write the dashboards for Grafana as JSON");
  command->add_option("--out", *folder, "Folder for the files, which must exist")->required();
  command->callback([&chosen, folder] { chosen = [folder] { return write_dashboards(*folder); }; });
}

}  // namespace dunlin::cli
