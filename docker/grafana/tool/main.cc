// Writes the dashboards of panels.toml into docker/grafana/dashboards of this checkout.
#include <cstdio>
#include <fstream>

#include "docker/grafana/tool/grafana.h"

int main() {
  for (const dunlin::grafana::Dashboard& dashboard : dunlin::grafana::dashboards()) {
    const std::string path = DUNLIN_GRAFANA_DIR "/dashboards/" + dashboard.name + ".json";
    std::ofstream file(path, std::ios::binary | std::ios::trunc);
    file << grafana_json(dashboard);
    file.close();
    if (!file) {
      std::fprintf(stderr, "cannot write %s\n", path.c_str());
      return 1;
    }
    std::puts(path.c_str());
  }
}
