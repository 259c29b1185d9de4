#include "common/node/loop/server_news.h"

#include <utility>

namespace dunlin::node {

ServerNews::ServerNews(Core& core, Outbound& outbound)
    : core_(core), outbound_(outbound), servers_(core.options.servers) {
  if (!servers_) return;
  topic_ = servers_topic(core.options.fleet,
                         core.is_gateway() ? kBackboneName : core.options.replica.cells[0]);
}

void ServerNews::on_message(ByteView payload) {
  std::unique_lock lock(mutex_);
  const bool posted = heard_.has_value();
  heard_ = as_text(payload).substr(0, KnownServers::kListBytesMax);
  lock.unlock();
  if (!posted) core_.loop.post([this](const Moment& now) { read_heard(now); });
}

void ServerNews::read_heard(const Moment& now) {
  std::unique_lock lock(mutex_);
  const std::optional<std::string> text = std::exchange(heard_, std::nullopt);
  lock.unlock();
  if (!servers_ || !text) return;
  KnownServers& servers = *servers_;
  const KnownServers::Heard heard = servers.hear(*text);
  if (heard == KnownServers::Heard::unusable && corrections_.take(now.mono)) publish();
  if (heard != KnownServers::Heard::newer) return;
  publish();
  core_.transport->set_urls(servers.broker_urls());
  core_.replica.announce(now, kServersCapability, servers.capability());
  core_.carry_out(now);
}

void ServerNews::publish() {
  const std::string text = core_.is_gateway() && servers_ ? servers_->text() : "";
  if (text.empty()) return;
  for (const std::string& cell : core_.options.replica.cells)
    outbound_.retain(servers_topic(core_.options.fleet, cell), Bytes(text.begin(), text.end()));
}

}  // namespace dunlin::node
