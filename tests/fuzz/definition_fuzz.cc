// Applies a replicated definition to a gateway, which must go on writing, starting and answering.
// The input is a change of tables, a log entry with streams, or a text. The first line of the text
// is `default`, `fill`, `check`, `view` or the action of a correction. The rest is its SQL or JSON.
#include "common/core/codec/entry_codec.h"
#include "common/tables/tables.h"
#include "tests/fuzz/fuzz.h"
#include "tests/fuzz/gateway_files.h"

namespace dunlin::fuzz {

namespace {

using Kind = tables::Alteration::Kind;
constexpr UtcMicros kNow = GatewayFiles::kStart;
const std::map<std::string, Kind> kKinds = {{"default", Kind::default_value},
                                            {"fill", Kind::fill},
                                            {"check", Kind::check},
                                            {"view", Kind::view}};

tables::Change change_of(Kind kind, const std::string& sql, const tables::Table& target) {
  tables::Alteration made{kind, target.id, {target.sql_columns[0].id}, "", sql};
  if (kind == Kind::fill || kind == Kind::check) made.ids.push_back(tables::key_id(target.id, 0));
  if (kind == Kind::view) made = {kind, 0, {}, "v", sql};
  return {.time = kNow, .definitions = {{made, kNow}}};
}

void define_streams(const Entry& entry) {
  for (const Op& op : entry.ops) {
    const auto* const stream = std::get_if<Define>(&op);
    if (stream == nullptr) continue;
    GatewayFiles gateway;
    gateway.device.define(1, stream->version, stream->schema);
    return gateway.read({"samples", "air", "\"stream_" + stream->schema.name + '"'});
  }
}

}  // namespace

void take(ByteView input) {
  if (const Result<Entry> entry = decode_entry(input); entry.ok()) return define_streams(*entry);
  const std::string text(as_text(input)), kind = text.substr(0, text.find('\n'));
  const std::string rest = text.substr(std::min(text.size(), kind.size() + 1));
  Result<tables::Change> change = tables::decode_change(input);
  if (!change.ok() && !kKinds.contains(kind) && !series::Correction::action_of(kind)) return;

  GatewayFiles gateway;
  const tables::Author self{{NodeId{{1}}, Epoch{1}, kTablesTrack}, tables::Role::fleet_operator};
  const tables::Author other{{NodeId{{2}}, Epoch{1}, kTablesTrack}, tables::Role::gateway};
  const auto open = [&] {
    return tables::Tables::open(gateway.folder_.file("tables.db"), self, {}).value();
  };
  auto tables = open();
  Seq seq = 0;
  const auto write = [&](const std::string& sql, const std::vector<tables::Value>& values = {}) {
    return tables->define({sql, values}, kNow).ok() && tables->commit(++seq).ok();
  };
  DUNLIN_CHECK(write("CREATE TABLE t(k PRIMARY KEY, c); INSERT INTO t(k) VALUES(1), ('{')"));
  if (kKinds.contains(kind))
    change = change_of(kKinds.at(kind), rest, *tables->store().schema().find_name("t"));
  if (change.ok()) {
    const Entry entry{1, Hlc{}, {tables::encode_change(*change)}};
    const Result<tables::Applied> applied = tables->apply(other, 0, {&entry, 1});
    DUNLIN_CHECK(applied.ok() || applied.error().code == Errc::timeout);
  } else {
    write(
        "INSERT INTO fleet_corrections(id, time, action, streams, details)"
        " VALUES('1', 1, ?1, json_array('air'), ?2)",
        {kind, rest});
  }
  tables.reset();
  tables = open();
  write("INSERT INTO t(k) VALUES(2)");
  DUNLIN_CHECK(
      write("CREATE TABLE unharmed(k PRIMARY KEY); ALTER TABLE unharmed RENAME TO intact"));
  gateway.read({"t", "v", "samples", "air('1h')", "latest('air')"});
}

}  // namespace dunlin::fuzz
