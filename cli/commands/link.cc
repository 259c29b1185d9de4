// The commands fetch and unmetered (docs/guides/paid-links.md).
#include <cstdio>

#include "cli/client/selection.h"
#include "cli/commands/scope.h"
#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/base/time/wall_clock.h"
#include "common/daemon/print_sql.h"
#include "common/fleet/link_commands.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;

struct FetchOptions {
  std::string device, from, to, timeout = "5min";
  bool yes = false, exceed_budget = false, dry_run = false;
};

void print_estimate(const json& estimate) {
  const auto number = [&](const char* key) { return estimate.at(key).get<std::uint64_t>(); };
  const auto entries = [&](const char* key) {
    return count_of(number(key), "withheld entry", "withheld entries");
  };
  if (number("present_entries") > 0)
    std::printf("The gateway already has %s of this time.\n", entries("present_entries").c_str());
  if (number("reduced_entries") > 0)
    std::printf("Only summaries remain of %s.\n", entries("reduced_entries").c_str());
  if (number("entries") == 0) {
    std::puts("There is nothing to fetch.");
    return;
  }
  std::printf("Fetching %s costs about %s.\n", entries("entries").c_str(),
              count_of(number("bytes"), "byte").c_str());
  if (!estimate.at("spare_bytes").is_null())
    std::printf("The budget can spare %s.\n", count_of(number("spare_bytes"), "byte").c_str());
}

// Waits until the gateway has all entries that the device still had.
Result<int> follow_fetch(const NodeArguments& args, const std::string& question, const json& order,
                         Duration timeout) {
  const std::string id = order.at("id");
  const Instant deadline = steady_now() + timeout;
  const auto all = order.at("entries").get<double>();
  const auto say = [&args](const std::string& text) {
    std::fprintf(args.format == "text" ? stdout : stderr, "%s\n", query::printable(text).c_str());
  };
  if (const json& contact = order.at("contact_by_us"); !contact.is_null()) {
    say("The device is asleep, and gets the order by " + utc_second_text(contact) + ".");
    if (contact.get<UtcMicros>() > utc_now() + timeout.count()) {
      say("`dunlin command list " + id + "` shows its answer.");
      return kOk;
    }
  }
  std::optional<ProgressBar> bar(std::in_place);
  for (std::string state = "waiting", detail;;) {
    if (state != "done") {
      DUNLIN_ASSIGN(const SqlResult results, ask_gateway(args, "/v1/results?id=" + id));
      DUNLIN_ASSIGN(const NamedColumn states, column_of(results, "state"));
      DUNLIN_ASSIGN(const NamedColumn details, column_of(results, "detail"));
      for (const SqlValues& row : results.rows) {
        state = states.text(row);
        detail = details.text(row);
      }
    }
    if (state != "waiting" && state != "running" && state != "done")
      return {Errc::closed, "the fetch has ended as \"" + state + "\": " + detail};
    DUNLIN_ASSIGN(const json now, call_gateway(args, "GET", question));
    // Summaries that arrive meanwhile add entries to the range, which this order does not fetch.
    const auto grown = [&](const char* key) {
      return now.at(key).get<double>() - order.at(key).get<double>();
    };
    const double arrived = grown("present_entries"), gone = grown("reduced_entries");
    if (arrived + gone >= all) {
      bar.reset();
      say(gone > 0 ? "The device had dropped some readings. The others have arrived."
                   : "The readings have arrived.");
      return kOk;
    }
    bar->draw(arrived / all, state == "done" ? "fetching" : "waiting for the device");
    if (steady_now() < deadline && !output_ended(250)) continue;
    bar.reset();
    say("The readings have not all arrived yet (" + detail + "). The fetch goes on by itself.");
    return kIncomplete;
  }
}

Result<int> fetch_readings(const NodeArguments& args, const FetchOptions& options) {
  DUNLIN_ASSIGN(const Duration timeout, parse_duration(options.timeout));
  DUNLIN_ASSIGN(const UtcMicros from, time_from(options.from));
  DUNLIN_ASSIGN(const UtcMicros to, options.to.empty() ? utc_now() : time_from(options.to));
  if (from >= to) return {Errc::invalid_argument, "--from must be earlier than --to"};
  DUNLIN_ASSIGN(const std::vector<NamedDevice> devices, find_devices(args, options.device));
  if (devices.size() > 1) return {Errc::invalid_argument, "name one device"};
  const std::string question = "/v1/fetch?node=" + devices[0].node +
                               "&from=" + std::to_string(from) + "&to=" + std::to_string(to);
  DUNLIN_ASSIGN(const json estimate, call_gateway(args, "GET", question));
  args.format == "json" ? daemon::print_line(estimate.dump()) : print_estimate(estimate);
  if (options.dry_run || estimate.at("entries") == 0) return kOk;
  if (estimate.at("exceeds_budget") == true && !options.exceed_budget)
    return {Errc::too_large,
            "nothing was fetched: that exceeds the budget; consent with --exceed-budget, or fetch "
            "a shorter time"};
  DUNLIN_ASSIGN(const bool agreed, options.yes ? true : confirms("Fetch them?"));
  if (!agreed) return {Errc::closed, "nothing was fetched"};
  DUNLIN_ASSIGN(const json order, call_gateway(args, "POST", "/v1/fetch",
                                               {{"node", devices[0].node},
                                                {"from", from},
                                                {"to", to},
                                                {"exceed_budget", options.exceed_budget}}));
  return follow_fetch(args, question, order, timeout);
}

Result<int> mark_link_free(const NodeArguments& args) {
  DUNLIN_ASSIGN(const Duration length, fleet::parse_free_argument(args.key));
  DUNLIN_ASSIGN(const auto agent, open_node(args.node));
  const json body{{"seconds", std::chrono::duration<double>(length).count()}};
  DUNLIN_TRY(agent->send({"POST", "/v1/link/unmetered", body.dump()}));
  return kOk;
}

}  // namespace

void add_link_commands(CLI::App& app, Command& chosen) {
  const auto options = std::make_shared<FetchOptions>();
  CLI::App* const fetch =
      NodeCommand(
          noun(app, "reading"), chosen, "fetch",
          "Fetch the raw readings that a device with a budget has withheld. The command first says "
          "what they cost",
          [options](const NodeArguments& args) { return fetch_readings(args, *options); },
          Needs::gateway)
          .with_json()
          .app;
  fetch->add_option("device", options->device, "Name of the device")->required();
  fetch->add_option("--from", options->from, "Begin at this time, or this long ago, such as 2h")
      ->required();
  fetch->add_option("--to", options->to, "End before this time, or this long ago (default: now)");
  fetch->add_flag("--dry-run", options->dry_run, "Only say what the readings cost");
  fetch->add_flag("-y,--yes", options->yes, "Do not ask for confirmation");
  fetch->add_flag("--exceed-budget", options->exceed_budget,
                  "Raise this month's budget by what it cannot spare");
  fetch->add_option("--timeout", options->timeout,
                    "Wait this long for the readings, and then exit with 3 (default: 5min)");

  NodeCommand(
      noun(app, "node"), chosen, "unmetered",
      "Mark the link of this machine's agent as unmetered. The agent then sends everything, and "
      "counts no bytes",
      mark_link_free, Needs::agent)
      .with("length", &NodeArguments::key, "For how long, such as 2h; 0 ends it");
}

}  // namespace dunlin::cli
