#include "gateway/history/series_room.h"

#include "common/core/codec/entry_codec.h"
#include "common/storage/row_values.h"

namespace dunlin::gateway::history {

Result<std::string> SeriesRoom::token_of(const LogId& log, std::uint64_t definition) {
  DUNLIN_ASSIGN(
      storage::Statement select,
      job_.db.cached("SELECT definition FROM streams WHERE node = ?1 AND epoch = ?2 AND id = ?3"));
  DUNLIN_ASSIGN(const bool found, select.with(log.node.bytes, log.epoch.value, definition).step());
  std::string token(found ? split_define(select.blob(0)).token : "");
  select.reset();
  return token;
}

// A series belongs to the writer of its oldest chunk.
Result<void> SeriesRoom::count_by_token() {
  DUNLIN_ASSIGN(storage::Statement select, job_.db.cached(R"sql(
SELECT (SELECT i.record FROM history_index i WHERE i.series = s.id LIMIT 1)
FROM history_series s WHERE node = ?1 AND content = 2 AND NOT mixed)sql"));
  select.with(log_.node.bytes);
  DUNLIN_FOR_EACH_ROW(select) {
    if (select.blob(0).empty()) continue;
    DUNLIN_ASSIGN(const ChunkInfo chunk, storage::decode_record<ChunkInfo>(select.blob(0)));
    DUNLIN_ASSIGN(const std::string token, token_of(chunk.log, chunk.definition));
    of_token_[token] += 1;
  }
  return {};
}

Result<bool> SeriesRoom::take(std::uint64_t definition) {
  if (!of_node_) {
    DUNLIN_ASSIGN(storage::Statement count,
                  job_.db.cached("SELECT count(*) FROM history_series WHERE node = ?1"
                                 " AND content = 2 AND NOT mixed"));
    DUNLIN_TRY(count.with(log_.node.bytes).step());
    of_node_ = storage::loaded(count.integer(0));
  }
  if (!tokens_.contains(definition)) {
    DUNLIN_ASSIGN(tokens_[definition], token_of(log_, definition));
  }
  const std::string& token = tokens_[definition];
  // Most gateways have fewer series than one quota, which spares them the count by token.
  if (*of_node_ >= job_.options.writer_series) {
    if (!job_.options.is_gateway(log_.node)) return false;
    if (!std::exchange(counted_, true)) DUNLIN_TRY(count_by_token());
    if (of_token_[token] >= job_.options.writer_series) return false;
  }
  *of_node_ += 1;
  of_token_[token] += 1;
  return true;
}

}  // namespace dunlin::gateway::history
