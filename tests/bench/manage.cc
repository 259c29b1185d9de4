#include "tests/bench/manage.h"

#include <algorithm>

#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"
#include "tests/bench/fleet.h"
#include "tests/support/eventually.h"
#include "tests/support/memory.h"

namespace dunlin::bench {

namespace {

// Returns the memory of a process that the kernel cannot drop: its heap, stacks and data.
double anonymous_bytes(test::Member& member) {
  return static_cast<double>(test::memory_of(member.process().pid(), "RssAnon"));
}

// Runs `dunlin setting set`, and returns the milliseconds until the device runs with the setting.
Result<double> time_a_setting(test::Member& gateway, test::Member& agent, const std::string& text) {
  const auto reports = [&](const char* state) {
    return agent.sql_integer("SELECT count(*) FROM \"stream_@reports\" WHERE state = '" +
                             std::string(state) + "' AND instr(data, '" + text + "')") > 0;
  };
  const Instant begin = steady_now();
  const test::Member::Printed printed = gateway.dunlin({"setting", "set", agent.name(), text});
  if (printed.code != 0 || !test::eventually([&] { return reports("trying"); }))
    return {Errc::timeout, "the setting did not arrive: " + printed.text};
  const std::chrono::duration<double, std::milli> took = steady_now() - begin;
  if (!test::eventually([&] { return reports("applied"); }))
    return {Errc::timeout, "the device did not keep " + text};
  return took.count();
}

}  // namespace

Result<Figures> run_manage() {
  DUNLIN_ASSIGN(const auto fleet, start_fleet(true));
  const std::string host = "[[input]]\ntype = 'host'\ninterval = '1h'\n";
  test::Member& gateway = fleet->add_gateway({.manages = true});
  test::Member& managed = fleet->add_agent("managed", {.more = host});
  test::Member& unmanaged =
      fleet->add_agent("unmanaged", {.more = host + "[manage]\nenabled = false\n"});
  DUNLIN_TRY(fleet->start());
  if (const std::string behind = fleet->converge(); !behind.empty()) return {Errc::timeout, behind};
  Figures out;
  for (const std::string key : {"input.host.interval", "track.samples.flush_interval"}) {
    std::vector<double> times;
    for (int i = 10; i < 21; ++i) {
      DUNLIN_ASSIGN(times.emplace_back(),
                    time_a_setting(gateway, managed, key + "=" + std::to_string(i) + "h"));
    }
    std::ranges::sort(times);
    out.push_back({.figure = "setting_applied_p50",
                   .value = times[times.size() / 2],
                   .unit = "ms",
                   .system = "dunlin",
                   .mode = key,
                   .bound = 1000.0});
  }
  out.push_back({.figure = "memory_for_the_desired_state",
                 .value = anonymous_bytes(managed) - anonymous_bytes(unmanaged),
                 .unit = "B",
                 .system = "dunlin",
                 .bound = 300'000.0});
  return out;
}

}  // namespace dunlin::bench
