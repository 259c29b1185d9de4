// The command update (docs/guides/manage.md).
#include <charconv>
#include <cstdio>

#include "cli/client/publisher.h"
#include "cli/commands/scope.h"
#include "common/base/units.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

// A release gets patches from so many earlier releases that devices have taken.
constexpr int kEarlierReleases = 3;

struct UpdateArguments {
  std::string devices, device_class, folder;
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

Result<std::string> scope_of_update(const NodeArguments& args, const UpdateArguments& given) {
  const std::string scope = given.scope.of_options();
  if (scope.empty() == given.devices.empty() || given.devices.find(',') != std::string::npos)
    return {Errc::invalid_argument, "name one device, or use --label, --cell or --fleet"};
  if (!scope.empty()) return scope;
  DUNLIN_ASSIGN(const auto devices, find_devices(args, given.devices));
  return "device:" + devices[0].node;
}

// Tells the publisher of the latest releases that devices of this class run, or are about to run.
Result<void> add_earlier_releases(const NodeArguments& args, const std::string& device_class,
                                  Publisher& publisher) {
  DUNLIN_ASSIGN(const SqlResult rollouts, ask_gateway(args, "/v1/rollouts"));
  DUNLIN_ASSIGN(const NamedColumn of_class, column_of(rollouts, "class"));
  DUNLIN_ASSIGN(const NamedColumn kept, column_of(rollouts, "kept"));
  DUNLIN_ASSIGN(const NamedColumn busy, column_of(rollouts, "busy"));
  DUNLIN_ASSIGN(const NamedColumn manifest, column_of(rollouts, "manifest"));
  int found = 0;
  for (const SqlValues& row : rollouts.rows) {
    if (of_class.text(row) != device_class || (kept.text(row) == "0" && busy.text(row) == "0"))
      continue;
    DUNLIN_TRY(publisher.add_earlier(manifest.text(row)));
    if (++found == kEarlierReleases) break;
  }
  return {};
}

Result<int> roll_out(const NodeArguments& args, const UpdateArguments& given) {
  DUNLIN_ASSIGN(const double first, percent_in(given.first, "--first"));
  DUNLIN_ASSIGN(const double failures, percent_in(given.failures, "--failures"));
  DUNLIN_ASSIGN(const Duration healthy_for, parse_duration(given.healthy_for));
  DUNLIN_ASSIGN(const Duration rollback_after, parse_duration(given.rollback_after));
  if (rollback_after <= healthy_for || rollback_after > std::chrono::hours(7 * 24))
    return {Errc::invalid_argument,
            "--rollback-after must exceed --healthy-for by the time of a boot, and be at most 7d"};
  DUNLIN_ASSIGN(const std::string scope, scope_of_update(args, given));
  using Seconds = std::chrono::duration<double>;
  nlohmann::json rollout{{"scope", scope},
                         {"first_percent", first},
                         {"failures_percent", failures},
                         {"healthy_for_seconds", Seconds(healthy_for).count()},
                         {"rollback_after_seconds", Seconds(rollback_after).count()},
                         {"dry_run", true}};
  // The dry run shows a missing right before the long upload.
  DUNLIN_TRY(call_gateway(args, "POST", "/v1/rollouts", rollout));
  DUNLIN_ASSIGN(const std::string folder,
                find_fleet_folder(given.folder.empty() ? args.node.credentials : given.folder));
  DUNLIN_ASSIGN(Publisher publisher, Publisher::open(args.node, folder));
  report_progress("reading " + args.file);
  DUNLIN_ASSIGN(const image::ReleaseFiles files, image::read_release_files(args.file));
  const std::string device_class =
      given.device_class.empty() ? files.device_class : given.device_class;
  for (const std::string& path : given.from) {
    DUNLIN_ASSIGN(image::ReleaseFiles base, image::read_release_files(path));
    if (base.target != files.target)
      return {Errc::invalid_argument, path + " is for " + base.target + ", not " + files.target};
    publisher.add_base(std::move(base));
  }
  DUNLIN_TRY(add_earlier_releases(args, device_class, publisher));
  report_progress("making patches and uploading them");
  DUNLIN_ASSIGN(const auto published, publisher.publish(files, given.downgrade));
  rollout.update({{"class", device_class},
                  {"version", files.version},
                  {"manifest", published.manifest},
                  {"dry_run", false}});
  DUNLIN_ASSIGN(const nlohmann::json answer, call_gateway(args, "POST", "/v1/rollouts", rollout));
  const std::string id = answer.at("id");
  const auto megabytes = [](std::uint64_t bytes) { return static_cast<double>(bytes) / 1e6; };
  std::printf("rollout %s\nVersion %s for %s. A device downloads ", id.c_str(),
              query::printable(files.version).c_str(), query::printable(files.target).c_str());
  if (published.patch_bytes) std::printf("%.2f to ", megabytes(*published.patch_bytes));
  std::printf("%s%.2f MB.\n`dunlin rollout list %s` shows the progress.\n",
              published.patch_bytes ? "" : "up to ", megabytes(published.whole_bytes), id.c_str());
  return kOk;
}

}  // namespace

void add_update_command(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<UpdateArguments>();
  NodeCommand command(
      noun(app, "rollout"), chosen, "start",
      "Sign a new image or archive, and roll it out. A device keeps the new version only if it "
      "works, and otherwise returns to the old one",
      [given](const NodeArguments& args) { return roll_out(args, *given); }, Needs::gateway);
  command.with("file", &NodeArguments::file,
               "An image from `dunlin image build`, or an archive from `./package`");
  CLI::App& options = *command.app;
  options.add_option("device", given->devices,
                     "Name of one device; omit it with --label, --cell or --fleet");
  given->scope.add_to(options, false);
  options.add_option("--class", given->device_class,
                     "Update only devices with this [manage] class (default: the image's class; "
                     "for an archive, devices without a class)");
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
                  "The image or archive that devices were installed from, so that they download "
                  "only what changed. May be repeated")
      ->option_text("FILE")
      ->allow_extra_args(false);
  options.add_flag("--downgrade", given->downgrade, "Also replace a higher version");
  add_folder(&options, given->folder);
}

}  // namespace dunlin::cli
