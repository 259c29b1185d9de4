#include "gateway/manage/own_inputs.h"

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/fleet/input_settings.h"
#include "common/inputs/hardware/attach.h"
#include "common/security/private_file.h"

namespace dunlin::gateway {

namespace {

constexpr char kSettingsFile[] = "/settings";

}  // namespace

OwnInputs::OwnInputs(inputs::Sampler& sampler, ProblemList& problems,
                     const daemon::NodeConfig& config, std::string outline)
    : sampler_(sampler),
      problems_(problems),
      file_(config.file),
      data_dir_(config.database.data_dir),
      outline_(std::move(outline)),
      wanted_(stored_settings(data_dir_)),
      tester_(sampler, data_dir_) {}

fleet::Settings OwnInputs::stored_settings(const std::string& data_dir) {
  return inputs::settings_in_file(data_dir + kSettingsFile);
}

Result<std::vector<inputs::ConfiguredInput>> OwnInputs::load(const std::string& file,
                                                             const std::string& data_dir,
                                                             const fleet::Settings& settings) {
  for (const auto& [key, value] : settings) DUNLIN_TRY(fleet::check_setting_key(key));
  DUNLIN_ASSIGN(auto document,
                config::Document::load({file, config::process_environment(), settings}));
  std::vector<inputs::ConfiguredInput> all = inputs::read_inputs(document.root(), data_dir);
  // Only a reload reads the other sections.
  for (const std::string& section : document.root().keys()) (void)document.root().has(section);
  const std::vector<std::string> errors = document.errors();
  if (!errors.empty()) return {Errc::config, errors.front()};
  return all;
}

bool OwnInputs::apply(bool revive) {
  fleet::Settings settings = wanted_;
  auto all = load(file_, data_dir_, settings);
  refusal_ = all.ok() ? "" : all.error().context;
  if (all.ok()) {
    problems_.clear("own_inputs");
  } else {
    problems_.set("own_inputs",
                  make_problem("settings_refused",
                               "The gateway has refused the settings of an input: " + refusal_));
    settings = fleet::without_wrong_inputs(
        wanted_, [&](const fleet::Settings& part) { return load(file_, data_dir_, part).ok(); });
    all = load(file_, data_dir_, settings);
  }
  if (!all.ok()) return false;
  sampler_.apply(*all, data_dir_, revive);
  running_ = settings;
  return true;
}

void OwnInputs::start(std::vector<inputs::ConfiguredInput> of_files) {
  const std::lock_guard lock(mutex_);
  started_ = true;
  if (wanted_.empty() || !apply(true)) sampler_.apply(of_files, data_dir_, true);
}

void OwnInputs::desire(const fleet::Settings& settings) {
  const std::lock_guard lock(mutex_);
  if (settings == wanted_) return;
  wanted_ = settings;
  const Result<void> stored =
      security::write_private_file(data_dir_ + kSettingsFile, fleet::settings_text(settings));
  if (!stored.ok()) telemetry::error("settings_not_stored", {{"error", stored.error().message()}});
  if (started_) apply(false);
}

void OwnInputs::test(const std::string& name, const fleet::Settings& settings, Duration wait,
                     std::function<void(const std::string&)> done) {
  const auto finish = [this, done = std::move(done)](const std::string& answer, bool interrupted) {
    if (interrupted) {
      const std::lock_guard lock(mutex_);
      apply(false);
    }
    done(answer);
  };
  tester_.start({name, inputs::with_input(running(), name, settings), wait,
                 std::bind_front(load, file_, data_dir_), finish});
}

std::string OwnInputs::refusal() const {
  const std::lock_guard lock(mutex_);
  return refusal_;
}

fleet::Settings OwnInputs::running() const {
  const std::lock_guard lock(mutex_);
  return running_;
}

}  // namespace dunlin::gateway
