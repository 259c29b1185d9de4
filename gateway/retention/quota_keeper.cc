#include "gateway/retention/quota_keeper.h"

#include <iomanip>
#include <sstream>

#include "common/api/auth/tokens.h"
#include "common/base/data_files.h"
#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/base/time/wall_clock.h"
#include "common/node/disk.h"
#include "common/storage/logs/log_file.h"
#include "common/storage/meta.h"

namespace dunlin::gateway::retention {

namespace {

constexpr char kQuotasKey[] = "quotas";  // in the table `meta`

Problem over_quota(const Writer& writer, double used, std::uint64_t bytes_per_day) {
  const bool is_device = writer.token.empty();
  const std::uint64_t percent =
      static_cast<std::uint64_t>(used) * 100 / (bytes_per_day * node::Quotas::kSavedDays);
  return make_problem(
      "over_quota",
      (is_device ? "The device" : "The token " + writer.token) + " has used " +
          std::to_string(percent) + " % of its quota, which is " +
          std::to_string(bytes_per_day / 1000) + " kB a day for two weeks. " +
          (percent < 100 ? "At 100 %, " : "So ") +
          (is_device ? "further readings wait on the device." : "the gateway refuses its writes."),
      {.node = is_device ? std::optional(writer.node) : std::nullopt,
       .advice =
           "Raise `bytes_per_day` in the gateway's `[quota]`, or send less. If the readings are "
           "junk, revoke their writer."});
}

}  // namespace

QuotaConfig QuotaConfig::read(config::Table table) {
  QuotaConfig out;
  out.bytes_per_day = table.size("bytes_per_day", out.bytes_per_day);
  if (table.has("bytes_per_day") && (out.bytes_per_day < 1024 || out.bytes_per_day > (1ULL << 50)))
    table.add_error("bytes_per_day", "must be between 1KiB and 1048576GiB");
  if (table.has("series"))
    out.series = static_cast<std::uint64_t>(table.integer("series", 0, 1, 1'000'000'000));
  return out;
}

QuotaKeeper::QuotaKeeper(Context& context, QuotaConfig config)
    : context_(context),
      config_(config),
      quotas_(*context.disk().options().quotas),
      drained_at_(utc_now()) {
  if (const Result<void> loaded = load(); !loaded.ok())
    telemetry::warn("quotas_not_loaded", {{"error", loaded.error().message()}});
}

std::uint64_t QuotaKeeper::bytes_per_day(std::uint64_t room) const {
  constexpr std::uint64_t kMegabyte = 1'000'000;
  if (config_.bytes_per_day > 0) return config_.bytes_per_day;
  return std::max<std::uint64_t>(room / 100 / kMegabyte, 50) * kMegabyte;
}

std::uint64_t QuotaKeeper::series() const {
  constexpr std::uint64_t kUsualSeries = 100'000;
  if (config_.series > 0) return config_.series;
  // Under a bound, chunks must be long enough to pay for their rows, and the index must stay small.
  const std::uint64_t bound = context_.config().database.size_limit();
  return bound == 0 ? kUsualSeries : std::min(bound / 8192, kUsualSeries);
}

Result<void> QuotaKeeper::load() {
  DUNLIN_ASSIGN(storage::Connection db, storage::open_for_reading(context_.log_path()));
  DUNLIN_ASSIGN(const std::string text, storage::read_meta(db, kQuotasKey));
  std::istringstream lines(text);
  lines >> drained_at_;
  std::string id, token;
  for (std::uint64_t bytes = 0; lines >> id >> std::quoted(token) >> bytes;) {
    DUNLIN_ASSIGN(const NodeId node, NodeId::from_string(id));
    quotas_.charge({node, token}, bytes);
    saved_[{node, token}] = static_cast<double>(bytes);
  }
  return {};
}

// Leaves out the writers within one day's quota, so an ordinary gateway never writes for this.
Result<void> QuotaKeeper::save() {
  node::Quotas::Used used = quotas_.beyond(1);
  const auto has_only_drained = [](const auto& now, const auto& then) {
    return now.first == then.first && now.second <= then.second;
  };
  if (!std::ranges::equal(used, saved_, has_only_drained)) {
    std::ostringstream lines;
    lines << drained_at_;
    for (const auto& [writer, bytes] : used)
      lines << '\n'
            << writer.node.to_string() << ' ' << std::quoted(writer.token) << ' '
            << static_cast<std::uint64_t>(bytes);
    const auto write = [&](storage::Connection& db) {
      return storage::write_meta(db, kQuotasKey, lines.str());
    };
    DUNLIN_TRY(context_.disk().use_store(
        [&](storage::LogStore& store) { return store.change_history(write); }, /*grows=*/false));
  }
  saved_ = std::move(used);
  return {};
}

bool QuotaKeeper::is_revoked(const Writer& writer) const {
  if (writer.token.empty()) return context_.node().revoked(writer.node);
  return !api::AccessTokens(context_.config().database.data_dir + "/" + kTokensFile)
              .named(writer.token);
}

void QuotaKeeper::tick(std::uint64_t room) {
  constexpr int kNearDays = 11;
  const UtcMicros now = utc_now();
  quotas_.drain(bytes_per_day(room), Duration(now - std::exchange(drained_at_, now)));
  std::vector<Problem> problems;
  for (const auto& [writer, used] : quotas_.beyond(1)) {
    if (is_revoked(writer)) {
      quotas_.forget(writer);
    } else if (used > kNearDays * static_cast<double>(bytes_per_day(room))) {
      problems.push_back(over_quota(writer, used, bytes_per_day(room)));
    }
  }
  (void)save();  // the next tick tries again, and the node reports a disk that fails
  context_.problems().set("quotas", std::move(problems));
}

}  // namespace dunlin::gateway::retention
