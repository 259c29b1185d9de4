// The command `rollout start` (docs/guides/manage.md).
#include <charconv>
#include <cstdio>

#include "cli/client/publisher.h"
#include "cli/commands/scope.h"
#include "common/base/text/text.h"
#include "common/base/text/units.h"
#include "common/fleet/plan.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

// A release gets patches from so many earlier releases that devices have taken.
constexpr int kEarlierReleases = 3;

struct UpdateArguments {
  std::vector<std::string> words;  // the files, and then the device unless an option has the scope
  std::string device_class, folder;
  ScopeArguments scope;
  std::vector<std::string> from;
  std::string first = "5%", failures = "10%", healthy_for = "2m", rollback_after = "10m";
  bool downgrade = false;
};

Result<double> percent_in(const std::string& text, const std::string& option) {
  double percent = -1;
  const char* const end = std::from_chars(text.data(), text.data() + text.size(), percent).ptr;
  if (std::string_view(end) == "%" && percent >= 0 && percent <= 100) return percent;
  return {Errc::invalid_argument, option + " needs a share from 0% to 100%, such as 5%"};
}

// Returns the scope, and removes the device's name from `words`.
Result<std::string> take_scope(const NodeArguments& args, UpdateArguments& given) {
  if (std::string scope = given.scope.of_options(); !scope.empty()) return scope;
  const std::string device = given.words.back();
  given.words.pop_back();
  if (given.words.empty() || device.find_first_of(",/") != std::string::npos)
    return {Errc::invalid_argument, "name one device, or use --label, --cell or --fleet"};
  DUNLIN_ASSIGN(const auto devices, find_devices(args, device));
  return "device:" + devices[0].node;
}

// Maps each target to the file with its release. Only one release at a time stays in memory.
struct NewVersion {
  std::string version;
  std::map<std::string, std::string> files;
};

Result<NewVersion> look_at_files(const std::vector<std::string>& given) {
  NewVersion out;
  DUNLIN_ASSIGN(const auto paths, image::find_release_files(given));
  for (const std::string& path : paths) {
    report_progress("reading " + path);
    DUNLIN_ASSIGN(const image::ReleaseFiles files, image::read_release_files(path));
    if (!out.files.empty() && files.version != out.version)
      return {Errc::invalid_argument, "a rollout has one version, but these files have " +
                                          out.version + " and " + files.version};
    out.version = files.version;
    if (!out.files.emplace(files.target, path).second)
      return {Errc::invalid_argument,
              "give only one of " + out.files.at(files.target) + " and " + path};
  }
  return out;
}

// Prints the devices that cannot take the rollout, with one line for each reason.
void name_skipped(const nlohmann::json& skipped) {
  std::map<std::string, std::set<std::string>> by_reason;
  for (const nlohmann::json& each : skipped) by_reason[each.at("why")].insert(each.at("device"));
  pause_progress();
  for (const auto& [why, names] : by_reason) {
    const std::string line = "The rollout skips " + joined(names, ", ") + ": " + why + ".";
    std::fprintf(stderr, "%s\n", query::printable(line).c_str());
  }
}

// Tells the publisher of the latest releases for a target that devices run, or are about to run.
Result<void> add_earlier_releases(const NodeArguments& args, const std::string& target,
                                  Publisher& publisher) {
  DUNLIN_ASSIGN(const SqlResult rollouts, ask_gateway(args, "/v1/rollouts"));
  DUNLIN_ASSIGN(const NamedColumn kept, column_of(rollouts, "kept"));
  DUNLIN_ASSIGN(const NamedColumn busy, column_of(rollouts, "busy"));
  DUNLIN_ASSIGN(const NamedColumn manifest, column_of(rollouts, "manifest"));
  int found = 0;
  for (const SqlValues& row : rollouts.rows) {
    if (kept.text(row) == "0" && busy.text(row) == "0") continue;
    for (const auto& [of, hash] : fleet::Plan::Rollout{{"", manifest.text(row)}}.releases()) {
      if (!of.empty() && of != target) continue;
      DUNLIN_TRY(publisher.add_earlier(hash));
      if (!of.empty() && ++found == kEarlierReleases) return {};
    }
  }
  return {};
}

// Signs and uploads the release in `path`, with patches from those of `bases` that have its target.
Result<Publisher::Published> publish(const NodeArguments& args, const UpdateArguments& given,
                                     Publisher publisher, const std::string& path,
                                     const std::vector<std::string>& bases) {
  DUNLIN_ASSIGN(const image::ReleaseFiles files, image::read_release_files(path));
  for (const std::string& each : bases) {
    DUNLIN_ASSIGN(image::ReleaseFiles base, image::read_release_files(each));
    if (base.target == files.target) publisher.add_base(std::move(base));
  }
  DUNLIN_TRY(add_earlier_releases(args, files.target, publisher));
  report_progress("making patches for " + files.target + ", and uploading them");
  return publisher.publish(files, given.downgrade);
}

std::string download_text(const Publisher::Published& published) {
  char text[64];
  const auto megabytes = [](std::uint64_t bytes) { return static_cast<double>(bytes) / 1e6; };
  if (published.patch_bytes)
    std::snprintf(text, sizeof text, "%.2f to %.2f MB", megabytes(*published.patch_bytes),
                  megabytes(published.whole_bytes));
  else
    std::snprintf(text, sizeof text, "up to %.2f MB", megabytes(published.whole_bytes));
  return text;
}

Result<int> roll_out(const NodeArguments& args, UpdateArguments given) {
  DUNLIN_ASSIGN(const double first, percent_in(given.first, "--first"));
  DUNLIN_ASSIGN(const double failures, percent_in(given.failures, "--failures"));
  DUNLIN_ASSIGN(const Duration healthy_for, parse_duration(given.healthy_for));
  DUNLIN_ASSIGN(const Duration rollback_after, parse_duration(given.rollback_after));
  if (rollback_after <= healthy_for || rollback_after > std::chrono::hours(7 * 24))
    return {Errc::invalid_argument,
            "--rollback-after must exceed --healthy-for by the time of a boot, and be at most 7d"};
  DUNLIN_ASSIGN(const std::string scope, take_scope(args, given));
  DUNLIN_ASSIGN(const NewVersion next, look_at_files(given.words));
  DUNLIN_ASSIGN(const auto bases, image::find_release_files(given.from));
  std::vector<std::string> releases;
  for (const auto& [target, path] : next.files) releases.push_back(target + "=");
  using Seconds = std::chrono::duration<double>;
  nlohmann::json rollout{{"scope", scope},
                         {"class", given.device_class},
                         {"version", next.version},
                         {"manifest", joined(releases, " ")},
                         {"first_percent", first},
                         {"failures_percent", failures},
                         {"healthy_for_seconds", Seconds(healthy_for).count()},
                         {"rollback_after_seconds", Seconds(rollback_after).count()},
                         {"dry_run", true}};
  // The dry run shows a missing right before the long upload.
  DUNLIN_ASSIGN(const nlohmann::json checked, call_gateway(args, "POST", "/v1/rollouts", rollout));
  DUNLIN_ASSIGN(const std::string folder,
                find_fleet_folder(given.folder.empty() ? args.node.credentials : given.folder));
  DUNLIN_ASSIGN(const Publisher publisher, Publisher::open(args.node, folder));
  const nlohmann::json skipped = checked.value("skipped", nlohmann::json::array());
  if (!skipped.empty() && scope.starts_with("device:"))
    return {Errc::unsupported, skipped[0].at("why").get<std::string>()};
  name_skipped(skipped);
  note_empty_scope(args, given.scope);
  releases.clear();
  std::string summary;
  for (const auto& [target, path] : next.files) {
    DUNLIN_ASSIGN(const auto published, publish(args, given, publisher, path, bases));
    releases.push_back(target + "=" + published.manifest);
    summary += query::printable("Version " + next.version + " for " + target) +
               ". A device downloads " + download_text(published) + ".\n";
  }
  rollout.update({{"manifest", joined(releases, " ")}, {"dry_run", false}});
  DUNLIN_ASSIGN(const nlohmann::json answer, call_gateway(args, "POST", "/v1/rollouts", rollout));
  const std::string id = answer.at("id");
  std::printf("rollout %s\n%s`dunlin rollout list %s` shows the progress.\n", id.c_str(),
              summary.c_str(), id.c_str());
  return kOk;
}

}  // namespace

void add_update_command(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<UpdateArguments>();
  NodeCommand command(
      noun(app, "rollout"), chosen, "start",
      "Sign a new version, and roll it out. A device keeps the new version only if it "
      "works, and otherwise returns to the old one",
      [given](const NodeArguments& args) { return roll_out(args, *given); }, Needs::gateway);
  CLI::App& options = *command.app;
  options
      .add_option("files", given->words,
                  "Packages, archives or images of one version, or folders with them. Each device "
                  "takes the file that fits it. Then the name of one device, unless you use "
                  "--label, --cell or --fleet")
      ->required();
  given->scope.add_to(options, false);
  options.add_option("--class", given->device_class,
                     "Update only devices with this [manage] class (default: all)");
  options.add_option("--first", given->first,
                     "This share of the devices tries the update first (default: 5%)");
  options.add_option("--failures", given->failures,
                     "Stop the rollout when a greater share fails (default: 10%)");
  options.add_option("--healthy-for", given->healthy_for,
                     "A device keeps a version that is healthy for this long (default: 2m)");
  options.add_option(
      "--rollback-after", given->rollback_after,
      "A device returns to the old version unless it is healthy within this time (default: 10m)");
  options
      .add_option("--from", given->from,
                  "The file or folder that devices were installed from, so that they download "
                  "only what changed. May be repeated")
      ->option_text("FILE")
      ->allow_extra_args(false);
  options.add_flag("--downgrade", given->downgrade, "Also replace a higher version");
  add_folder(&options, given->folder);
}

}  // namespace dunlin::cli
