#include "common/core/replication/origin/own_losses.h"

namespace dunlin::replication {

void OwnLosses::start(const std::vector<Lost>& declared) {
  for (const Lost& each : declared) lost_[{c_.self(), each.epoch, each.track}] = each.ranges;
}

void OwnLosses::truncate(const LogId& log, Seq last) {
  std::erase_if(lost_[log], [&](const LostRange& range) { return range.last > last; });
}

void OwnLosses::declare(const Moment& now, const LogId& log) {
  tracks_.cut_control(now, Lost{log.epoch, log.track, of(log)});
}

void OwnLosses::repeat(const Moment& now, const LogId& log) {
  truncate(log, c_.table.log(log).state.head());
  if (!of(log).empty()) declare(now, log);
}

}  // namespace dunlin::replication
