#include "agent/manage/diagnosis.h"

#include "common/base/os/files.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/base/version.h"

namespace dunlin::agent {

std::string diagnosis_of(Device& device) {
  const node::NodeReport report = device.node().report();
  std::string text;
  const auto line = [&](const std::string& name, const std::string& value) {
    text += name + ": " + value + "\n";
  };
  line("version", std::string(kVersion) + " (" + kRevision + ")");
  line("class", device.config().device_class);
  line("clock", utc_text(report.now.utc) + (report.now.confirmed() ? "" : ", not confirmed"));
  line("broker address", device.config().node.database.broker_url);
  line("broker", report.broker.connected ? "connected" : report.broker.reason);
  line("connects", std::to_string(report.broker.connects));
  line("store", report.disk.writable ? "writable" : "not writable");
  line("database bytes", std::to_string(report.disk.database_bytes));
  line("free bytes", std::to_string(report.disk.disk_free));
  inputs::InputCounts inputs = device.sampler().counts();
  for (const auto& [type, down] : inputs.down) {
    line("input " + type,
         (down > 0 ? "failing, " : "running, ") + std::to_string(inputs.errors[type]) + " errors");
  }
  if (!report.problems.empty()) text += "\n# problems\n";
  for (const Problem& problem : report.problems)
    text += problem.cause + "\n  " + problem.advice + "\n";
  text += "\n# recent log\n" + telemetry::recent_lines();
  for (const char* const file :
       {"/proc/version", "/proc/uptime", "/proc/loadavg", "/proc/meminfo", "/proc/self/status",
        "/proc/net/dev", "/proc/net/route", "/proc/net/wireless"}) {
    const Result<std::string> content = read_small_file(file);
    if (content.ok()) text += "\n# " + std::string(file) + "\n" + content->substr(0, 2048);
  }
  return text;
}

}  // namespace dunlin::agent
