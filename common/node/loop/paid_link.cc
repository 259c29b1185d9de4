#include "common/node/loop/paid_link.h"

#include <utility>

#include "common/base/problems/problem_table.h"
#include "common/base/telemetry/log.h"
#include "common/node/link_problems.h"

namespace dunlin::node {

namespace {

using namespace replication;

// The headers of MQTT, TLS, TCP and IP of a message and of its TCP acknowledgement.
constexpr std::size_t kHeaderBytes = 130;

}  // namespace

void PaidLink::estimate(std::string_view topic, ByteView payload) {
  estimated_bytes_ += topic.size() + payload.size() + kHeaderBytes;
}

void PaidLink::count() {
  if (core_.transport == nullptr || core_.options.replica.role != Role::agent) return;
  const Moment moment = Node::now();
  if (!core_.options.replica.link.paced()) count_at_ = moment.mono + std::chrono::milliseconds(500);
  const std::uint64_t counted = core_.transport->link_bytes();
  const LinkUsed used{counted > 0 ? counted : estimated_bytes_.load(),
                      core_.transport->unsent_bytes()};
  if (std::exchange(used_, used) != used) core_.step(moment, used);
}

void PaidLink::steer() {
  if (core_.transport == nullptr || !core_.options.replica.link.paced()) return;
  const LinkMode mode = core_.replica.link_mode();
  if (std::exchange(mode_, mode) != mode) {
    core_.transport->set_mode(mode == LinkMode::closed ? Transport::Mode::closed
                              : mode == LinkMode::open ? Transport::Mode::open
                                                       : Transport::Mode::kept_open);
  }
  if (core_.options.replica.link.budget_bytes > 0 &&
      (core_.replica.stats().epochs_begun > 0 || core_.replica.stats().had_other_database)) {
    core_.problems.set(
        "budget_uncounted",
        make_notice("budget_low",
                    "The card was restored or replaced, so the budget misses bytes of that month.",
                    {.advice = "Ask the provider, and lower `budget` in [link] for that month."}));
  }
  const LinkTrouble trouble = core_.replica.link_trouble();
  if (std::exchange(trouble_, trouble) == trouble) return;
  std::vector<Problem> problems = link_problems(trouble);
  for (const Problem& each : problems) {
    telemetry::event(each.severity == Problem::Severity::notice ? telemetry::Level::info
                                                                : telemetry::Level::warn,
                     "link_problem", {{"code", each.code}, {"detail", each.cause}});
  }
  core_.problems.set("link", std::move(problems));
}

void PaidLink::order(const Moment& now, LinkOrder order) {
  count();  // earlier bytes must not become free
  const LinkTrouble before = trouble_;
  core_.step(now, std::move(order));
  // The order's own report may leave before the problems change, and the next one hours later.
  if (trouble_ != before) core_.loop.post([this](const Moment& at) { core_.step(at, SendNow{}); });
}

}  // namespace dunlin::node
