#include "common/inputs/drivers/mqtt/session_memory.h"

#include <chrono>
#include <cstdlib>
#include <filesystem>
#include <fstream>
#include <iomanip>
#include <sstream>
#include <utility>

#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

constexpr Duration kShortOutage = std::chrono::minutes(1);
constexpr Duration kSessionTouchEvery = std::chrono::seconds(15);
constexpr std::size_t kFormerFiltersMax = 1024;

}  // namespace

bool is_short_outage(const ingest::Stamp& since, const ingest::Stamp& now) {
  return since.provisional == now.provisional &&
         std::abs(now.time_us - since.time_us) <= kShortOutage.count();
}

void SessionMemory::open(std::string path, const ingest::Stamp& now, const std::string& node) {
  path_ = std::move(path);
  node_ = node;
  std::ifstream file(path_);
  std::string owner;
  if (!(file >> std::quoted(owner)) || owner != node || !(file >> std::quoted(client_id_))) return;
  for (std::string each; filters_.size() < kFormerFiltersMax && file >> std::quoted(each);)
    filters_.insert(each);
  std::error_code error;
  const auto time = std::chrono::file_clock::to_sys(std::filesystem::last_write_time(path_, error));
  // A machine without a hardware clock goes on from the time of its shutdown.
  if (!error && !now.provisional)
    caught_up_ = {std::chrono::duration_cast<Duration>(time.time_since_epoch()).count()};
}

Result<void> SessionMemory::begin(const std::string& client_id, std::set<std::string> filters) {
  const std::lock_guard lock(mutex_);
  if (client_id == client_id_ && filters == filters_) return {};
  if (std::exchange(client_id_, client_id) == client_id) {
    former_ = std::move(filters_);
    for (const std::string& each : filters) former_.erase(each);
  } else {
    caught_up_.reset();
  }
  filters_ = std::move(filters);
  return write();
}

std::vector<std::string> SessionMemory::former_filters() const {
  const std::lock_guard lock(mutex_);
  return {former_.begin(), former_.end()};
}

Result<void> SessionMemory::drop_former_filters() {
  const std::lock_guard lock(mutex_);
  return std::exchange(former_, {}).empty() ? Result<void>() : write();
}

void SessionMemory::caught_up(const ingest::Stamp& now, Save save) {
  const std::lock_guard lock(mutex_);
  caught_up_ = now;
  const bool is_due = std::abs(now.time_us - touched_.time_us) > kSessionTouchEvery.count();
  if (save == Save::at_once || (save == Save::now_and_then && is_due)) touch();
}

bool SessionMemory::is_behind(const ingest::Stamp& now) const {
  const std::lock_guard lock(mutex_);
  return !caught_up_ || !is_short_outage(*caught_up_, now);
}

Result<void> SessionMemory::write() {
  if (path_.empty()) return {};
  std::ostringstream text;
  text << std::quoted(node_) << ' ' << std::quoted(client_id_) << '\n';
  for (const std::set<std::string>* const list : {&filters_, &former_}) {
    for (const std::string& each : *list) text << std::quoted(each) << '\n';
  }
  const Result<void> written = security::write_private_file(path_, text.str());
  touch();
  return written;
}

// A failure, or a power cut, leaves an earlier time. That only makes an outage seem longer.
void SessionMemory::touch() {
  touched_ = caught_up_.value_or(ingest::Stamp());
  const std::chrono::sys_time<Duration> time(Duration(touched_.provisional ? 0 : touched_.time_us));
  std::error_code ignored;
  if (!path_.empty())
    std::filesystem::last_write_time(path_, std::chrono::file_clock::from_sys(time), ignored);
}

}  // namespace dunlin::inputs
