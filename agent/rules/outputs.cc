#include "agent/rules/outputs.h"

#include "common/base/telemetry/log.h"
#include "common/inputs/drivers/gpio/gpio_line.h"

namespace dunlin::agent {

Outputs::Outputs(const std::vector<AgentConfig::Output>& outputs) {
  for (const AgentConfig::Output& output : outputs) lines_.emplace(output.name, Line{output});
}

Outputs::~Outputs() {
  std::erase_if(lines_, [](const auto& each) { return !each.second.on; });
  set({});
}

Result<void> Outputs::drive(Line& line, bool on) {
  if (line.held.get() >= 0) return inputs::set_gpio_output(line.held, on);
  const AgentConfig::Output& output = line.output;
  DUNLIN_ASSIGN(line.held,
                inputs::request_gpio_output({output.chip, output.line}, output.active_low, on));
  return {};
}

bool Outputs::set(const std::set<std::string>& on) {
  bool all = true;
  for (auto& [name, line] : lines_) {
    if (line.held.get() >= 0 && line.on == on.contains(name)) continue;
    line.on = on.contains(name);
    const Result<void> driven = drive(line, line.on);
    if (driven.ok()) {
      line.problem.clear();
      telemetry::info("output_switched", {{"output", name}, {"on", line.on}});
      continue;
    }
    all = false;
    line.held.reset();
    if (std::exchange(line.problem, driven.error().context) != driven.error().context)
      telemetry::error("output_failed", {{"output", name}, {"error", line.problem}});
  }
  return all;
}

std::string Outputs::problem(const std::string& name) const {
  if (!has(name)) return "the device's configuration has no [[output]] called " + name;
  const std::string& problem = lines_.at(name).problem;
  return problem.empty() ? "" : "cannot switch " + name + ": " + problem;
}

}  // namespace dunlin::agent
