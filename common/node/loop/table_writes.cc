#include "common/node/loop/table_writes.h"

#include <utility>

namespace dunlin::node {

// Once a change is in the log, we can no longer withdraw it and report a failure. On a gateway, it
// may use min_free_bytes.
Result<void> TableWrites::check_room() {
  constexpr std::uint64_t kMarginBytes = 1 << 20;
  // The last measurement may be ten seconds old, and an empty task repeats it.
  if (!core_.disk->state().writable)
    (void)core_.disk->use_store([](storage::LogStore&) { return Result<void>(); }, /*grows=*/true);
  const DiskState disk = core_.disk->state();
  const bool fits_reserve = disk.disk_free > kMarginBytes &&
                            disk.disk_free < core_.disk->options().free_min + kMarginBytes;
  if (!disk.writable && !fits_reserve)
    return {Errc::storage_full, "the disk has no room for changes of the tables"};
  return {};
}

Result<Seq> TableWrites::change(replication::Change change, const std::stop_token& stop) {
  auto result = std::make_shared<std::promise<Result<Seq>>>();
  std::future<Result<Seq>> done = result->get_future();
  Loop::Task take = [this, result, change = std::move(change)](const Moment& now) {
    const Result<void> taken = core_.replica.step(now, change);
    if (taken.ok()) change_ = result;
    if (!taken.ok()) result->set_value(taken.error());
    core_.carry_out(now);
  };
  if (!core_.loop.try_run(take) && !core_.loop.post(std::move(take)))
    return {Errc::closed, "the node is stopping"};
  while (done.wait_for(std::chrono::milliseconds(100)) != std::future_status::ready) {
    if (stop.stop_requested())
      return {Errc::closed, "the program stopped while the change waited for the disk"};
  }
  return done.get();
}

Result<bool> TableWrites::import_segment(Bytes segment, Bytes certificate) {
  const auto result = std::make_shared<std::promise<Result<bool>>>();
  std::future<Result<bool>> done = result->get_future();
  const bool begun = core_.loop.run_and_wait([&](const Moment& now) {
    import_ = result;
    core_.step(now, replication::Import{std::make_shared<const Bytes>(std::move(segment)),
                                        std::move(certificate)});
  });
  return begun ? done.get() : Error{Errc::closed, "the node has stopped"};
}

void TableWrites::on_changed(const replication::Changed& changed) {
  const Error ended{Errc::revoked, "the log has ended with its epoch"};
  std::exchange(change_, nullptr)->set_value(changed.seq > 0 ? Result<Seq>(changed.seq) : ended);
}

void TableWrites::on_imported(const replication::Imported& imported) {
  std::exchange(import_, nullptr)->set_value(imported.stored);
}

void TableWrites::end() {
  if (import_) import_->set_value({Errc::closed, "the node is stopping"});
  if (change_) change_->set_value({Errc::closed, "the node is stopping"});
}

}  // namespace dunlin::node
