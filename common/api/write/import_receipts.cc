#include "common/api/write/import_receipts.h"

#include <sstream>

#include "common/base/sha256.h"
#include "common/base/time/wall_clock.h"
#include "common/series/corrections/correction.h"
#include "common/storage/history/history.h"
#include "common/storage/meta.h"

namespace dunlin::api {

Result<std::string> receipt_key(const std::string& log_path, const std::string& token,
                                const std::string& batch) {
  DUNLIN_ASSIGN(const auto corrections, series::CorrectionWatch(log_path).get());
  std::string text = token + '\n' + batch;
  for (const series::Correction& each : *corrections) {
    if (!each.undone) text += '\n' + each.id;
  }
  return "batch " + to_hex(sha256(as_bytes(text))).substr(0, 24);
}

Result<std::optional<ImportReceipt>> find_receipt(const std::string& log_path,
                                                  const std::string& key) {
  DUNLIN_ASSIGN(auto db, storage::Connection::open(log_path, SQLITE_OPEN_READONLY));
  DUNLIN_ASSIGN(const std::string text, storage::read_meta(db, key));
  std::optional receipt = ImportReceipt{key};
  UtcMicros saved = 0;
  if (!(std::istringstream(text) >> saved >> receipt->times.first >> receipt->times.last >>
        receipt->refused))
    return {std::nullopt};
  DUNLIN_ASSIGN(const bool of_gateway, storage::has_history(db));
  if (!of_gateway) return receipt;
  const TimeSpan times = receipt->times;
  const auto check = [&](const storage::Gap& gap) -> Result<void> {
    // A gap has the time at which its pass of retention began.
    constexpr Duration kPassMax = std::chrono::hours(1);
    if (!gap.rolled_up && gap.at >= saved - kPassMax.count()) receipt.reset();
    return {};
  };
  DUNLIN_TRY(storage::History(db).for_each<storage::Gap>(
      check, "SELECT record, id FROM history_gaps WHERE time_max >= ?1 AND time_min <= ?2",
      times.first, times.last));
  return receipt;
}

Result<void> save_receipt(const std::string& log_path, const ImportReceipt& receipt) {
  std::ostringstream text;
  text << utc_now() << ' ' << receipt.times.first << ' ' << receipt.times.last << ' '
       << receipt.refused;
  DUNLIN_ASSIGN(auto db, storage::Connection::open(log_path, SQLITE_OPEN_READWRITE));
  // If a power cut takes the receipt, the batch is only sent again.
  DUNLIN_TRY(db.execute("PRAGMA synchronous = NORMAL; PRAGMA wal_autocheckpoint = 0"));
  DUNLIN_ASSIGN(auto transaction, storage::Transaction::begin(db));
  DUNLIN_TRY(storage::write_meta(db, receipt.key, text.str()));
  DUNLIN_TRY(
      db.execute("DELETE FROM meta WHERE key IN (SELECT key FROM meta WHERE key GLOB 'batch *'"
                 " ORDER BY value DESC LIMIT -1 OFFSET 10000)"));
  return transaction.commit();
}

}  // namespace dunlin::api
