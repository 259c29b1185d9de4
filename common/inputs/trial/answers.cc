#include "common/inputs/trial/answers.h"

#include <unistd.h>

#include <nlohmann/json.hpp>
#include <sstream>

#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/input_settings.h"
#include "common/inputs/hardware/attach.h"
#include "common/inputs/hardware/chips.h"
#include "common/inputs/hardware/machine.h"
#include "common/inputs/trial/trial.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

using nlohmann::json;

std::string answer_text(const json& answer) {
  return answer.dump(-1, ' ', false, json::error_handler_t::replace);
}

json offers_json(const std::vector<Connector>& connectors) {
  json all = json::array();
  for (const Connector& each : connectors)
    all.push_back({{"value", each.value}, {"label", each.label}});
  return all;
}

Result<ConfiguredInput> load_tested(const Tester::Test& test) {
  DUNLIN_ASSIGN(std::vector<ConfiguredInput> all, test.load(test.settings));
  const auto found = std::ranges::find(all, test.input, &ConfiguredInput::id);
  if (found == all.end()) return Error{Errc::not_found, "no input is called " + test.input};
  return std::move(*found);
}

// A chip answers only after attach() has bound its driver, which the chip's first failure asks for.
Result<TrialResult> try_chip(const Tester::Test& test, const std::string& path,
                             const std::stop_token& stop) {
  DUNLIN_TRY(security::write_private_file(path, fleet::settings_text(test.settings)));
  const Instant deadline = steady_now() + test.wait;
  Result<TrialResult> result = TrialResult();
  do {
    Result<ConfiguredInput> input = load_tested(test);
    if (!input.ok()) result = input.error();
    if (input.ok()) result = try_input(*std::move(input), test.wait, stop);
  } while (result.ok() && !result->works && steady_now() < deadline &&
           wait_for(stop, std::chrono::seconds(2)));
  ::unlink(path.c_str());
  return result;
}

Result<TrialResult> try_once(const Tester::Test& test, const std::string& tested_file,
                             const std::stop_token& stop) {
  DUNLIN_ASSIGN(ConfiguredInput input, load_tested(test));
  if (std::ranges::count(chip_types(), input.type) > 0) return try_chip(test, tested_file, stop);
  return try_input(std::move(input), test.wait, stop);
}

std::string test_answer(const Result<TrialResult>& result) {
  if (!result.ok()) return error_answer(result.error().context);
  json messages = json::array();
  for (const TrialResult::Message& each : result->messages)
    messages.push_back({{"source", each.source},
                        {"raw", each.raw},
                        {"readings", each.readings},
                        {"errors", each.errors}});
  json errors = result->errors;
  if (result->source_taken && errors.empty()) errors.push_back("another input has this port open");
  return answer_text({{"works", result->works},
                      {"no_values", result->no_values},
                      {"messages", messages},
                      {"errors", errors},
                      {"hints", result->hints}});
}

}  // namespace

std::string error_answer(const std::string& error) {
  return answer_text({{"error", error}});
}

std::string describe_system(const Sampler& sampler, bool with_log) {
  const Machine machine = describe_machine();
  json answer{{"addresses", machine.addresses},
              {"system", machine.system},
              {"board", machine.board},
              {"uptime_seconds", machine.uptime / std::chrono::seconds(1)},
              {"offers",
               {{"serial_ports", offers_json(machine.serial_ports)},
                {"w1_probes", offers_json(machine.w1_probes)},
                {"i2c_buses", offers_json(machine.i2c_buses)}}},
              {"inputs", json::array()}};
  const fleet::InputStates states = sampler.states();
  // The text of a report has the errors without the secrets of URLs.
  const fleet::InputStates reported = fleet::inputs_from(fleet::inputs_text(states));
  for (std::size_t i = 0; i < std::min(states.size(), reported.size()); ++i) {
    answer["inputs"].push_back({{"name", states[i].id},
                                {"type", states[i].type},
                                {"state", states[i].state},
                                {"readings", states[i].readings},
                                {"last_reading", states[i].last_reading},
                                {"reading_age_us", states[i].reading_age.count()},
                                {"error", reported[i].error},
                                {"error_age_us", states[i].error_age.count()}});
  }
  std::istringstream log(with_log ? telemetry::recent_lines() : "");
  for (std::string line; std::getline(log, line);) answer["log"].push_back(line);
  return answer_text(answer);
}

Tester::Tester(Sampler& sampler, const std::string& data_dir)
    : sampler_(sampler), tested_file_(data_dir + kTestedFile) {
  ::unlink(tested_file_.c_str());  // a power cut may have left it
}

void Tester::start(Test test) {
  const std::lock_guard lock(mutex_);
  if (busy_.exchange(true))
    return test.done(error_answer("another test runs on this device; try again"), false);
  thread_ = std::jthread([this, test = std::move(test)](const std::stop_token& stop) {
    Result<TrialResult> result = try_once(test, tested_file_, stop);
    const bool interrupts =
        result.ok() && result->source_taken &&
        std::ranges::count(sampler_.states(), test.input, &fleet::InputState::id) > 0;
    if (interrupts) {
      sampler_.stop_input(test.input);
      result = try_once(test, tested_file_, stop);
    }
    busy_ = false;
    test.done(test_answer(result), interrupts);
  });
}

fleet::Settings with_input(fleet::Settings settings, const std::string& name,
                           const fleet::Settings& changed) {
  std::erase_if(settings,
                [&](const auto& each) { return fleet::is_key_of_input(each.first, name); });
  for (const auto& [key, value] : changed) {
    if (fleet::is_key_of_input(key, name)) settings[key] = value;
  }
  return settings;
}

}  // namespace dunlin::inputs
