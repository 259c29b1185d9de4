#pragma once

#include <optional>
#include <string>

#include "common/base/time/time_span.h"
#include "dunlin/result.h"

// A node keeps receipts for the last 10,000 batches of imports, so that an import can resume. They
// are in log.db, so a restore or a repair takes them away together with the readings. The errors
// are those of SQLite and of series::CorrectionWatch.
namespace dunlin::api {

struct ImportReceipt {
  std::string key;
  TimeSpan times = {};        // of the batch's readings
  std::uint64_t refused = 0;  // lines
};

// Returns the key for a client's name of a batch. Each correction changes all keys, because it may
// have deleted any batch.
Result<std::string> receipt_key(const std::string& log_path, const std::string& token,
                                const std::string& batch);
// Returns nothing if the batch is unknown, or if the gateway has since lost readings of its times.
Result<std::optional<ImportReceipt>> find_receipt(const std::string& log_path,
                                                  const std::string& key);
// Saves a receipt. The readings must be durable.
Result<void> save_receipt(const std::string& log_path, const ImportReceipt& receipt);

}  // namespace dunlin::api
