#include "agent/manage/link_orders.h"

#include "common/base/text/text.h"

namespace dunlin::agent {

namespace {

const replication::NodeStatus& own_status(const node::NodeReport& report) {
  static const replication::NodeStatus none{};
  const auto own = std::ranges::find(report.nodes, report.self, &replication::NodeStatus::node);
  return own == report.nodes.end() ? none : *own;
}

Result<LinkAnswer> answer_fetch(const fleet::FetchOrder& asked, const node::NodeReport& report) {
  LinkAnswer answer;
  double all = 0, held = 0;
  for (const auto& [epoch, entries] : asked.entries) {
    IntervalSet gone = entries, kept = entries;
    for (const replication::LogStatus& log : own_status(report).logs) {
      if (log.log.epoch == epoch && log.log.track == kWithheldTrack) gone.erase(log.withheld);
    }
    kept.erase(gone);
    all += static_cast<double>(entries.count());
    held += static_cast<double>(kept.count());
    if (!kept.empty()) answer.order.release[epoch] = std::move(kept);
  }
  if (answer.order.release.empty())
    return {Errc::not_found,
            "the device no longer has these readings; only their summaries remain"};
  const auto bytes = static_cast<std::uint64_t>(static_cast<double>(asked.bytes) * (held / all));
  const std::uint64_t spare = spare_bytes_in(report).value_or(bytes);
  if (bytes > spare && !asked.exceed_budget)
    return {Errc::too_large, "the readings cost about " + count_of(bytes, "byte") +
                                 ", but the budget can spare " + std::to_string(spare) +
                                 "; consent with --exceed-budget"};
  answer.bytes = bytes;
  answer.order.extra_bytes = bytes - std::min(bytes, spare);
  answer.detail = "the device sends about " + count_of(bytes, "byte");
  if (held < all) {
    answer.detail += "; " + std::to_string(static_cast<std::uint64_t>(all - held)) + " of " +
                     count_of(static_cast<std::uint64_t>(all), "entry", "entries") + " are gone";
  }
  return answer;
}

}  // namespace

std::optional<std::uint64_t> spare_bytes_in(const node::NodeReport& report) {
  const std::optional<replication::LinkReport>& link = own_status(report).link;
  if (!link || link->budget_bytes == 0 || link->free) return std::nullopt;
  return link->spare_bytes;
}

std::uint64_t PromisedBytes::left(std::uint64_t used) const {
  return used >= from_ && used < until_ ? until_ - used : 0;  // a lower count is a new month's
}

void PromisedBytes::add(std::uint64_t bytes, const node::NodeReport& report) {
  if (!spare_bytes_in(report)) return;
  const std::uint64_t used = own_status(report).link->used_bytes;
  until_ = used + left(used) + bytes;
  from_ = used;
}

node::NodeReport PromisedBytes::subtracted_from(node::NodeReport report) const {
  for (replication::NodeStatus& node : report.nodes) {
    if (node.node == report.self && node.link)
      node.link->spare_bytes -= std::min(node.link->spare_bytes, left(node.link->used_bytes));
  }
  return report;
}

Result<LinkAnswer> answer_link_command(const std::string& name, const std::string& argument,
                                       const node::NodeReport& report) {
  if (name == "fetch") {
    DUNLIN_ASSIGN(const fleet::FetchOrder asked, fleet::parse_fetch_argument(argument));
    return answer_fetch(asked, report);
  }
  if (name == "unmetered") {
    DUNLIN_ASSIGN(const Duration length, fleet::parse_free_argument(argument));
    const replication::LinkOrder order{.free_for = length};
    return LinkAnswer{order, length == Duration() ? "the link is no longer unmetered"
                                                  : "the link is unmetered for " + argument};
  }
  DUNLIN_ASSIGN(const std::uint64_t bytes, fleet::parse_allow_argument(argument));
  const std::optional<replication::LinkReport>& link = own_status(report).link;
  if (!link || link->budget_bytes == 0) return {Errc::invalid_argument, "the device has no budget"};
  const replication::LinkOrder order{.extra_bytes = bytes};
  return LinkAnswer{order,
                    "this month's budget is " + count_of(link->budget_bytes + bytes, "byte")};
}

std::string download_obstacle(std::uint64_t bytes, bool begun, const node::NodeReport& report) {
  // The consent itself, and the time until it arrives, also take some of the spare bytes.
  constexpr std::uint64_t kMarginBytes = 30'000;
  const std::optional<std::uint64_t> spare = spare_bytes_in(report);
  const std::uint64_t cost = bytes + bytes / 8;
  if (!spare || (begun ? bytes : cost) <= *spare) return "";
  return "the download needs about " + count_of(cost, "byte") + ", but the budget can spare " +
         std::to_string(*spare) + "; consent with `dunlin command run " + report.self.to_string() +
         " allow " + std::to_string((cost - *spare + cost / 16 + kMarginBytes) / 1000) + "kB`";
}

}  // namespace dunlin::agent
