#include "common/core/replication/origin/stream_table.h"

#include <algorithm>

#include "common/core/codec/entry_codec.h"
#include "common/core/log/stream_quota.h"
#include "common/core/replication/link/summary_table.h"

namespace dunlin::replication {

namespace {

Hash hash_of_schema(const StreamSchema& schema) {
  return sha256(encode_entry({0, {}, {Define{0, 0, schema}}}));
}

bool pays_for_former_epochs(const Define& define) {
  return !define.token.empty() || defines_points(define.schema);
}

// A stream takes kilobytes of memory however few fields it has, so its first version has a minimum.
std::size_t quota_taken_by(const Define& define) {
  constexpr std::size_t kStreamCostMin = 300;
  return std::max(definition_cost(define.schema), define.version == 1 ? kStreamCostMin : 0);
}

void list_sparse_fields(const Define& define, StreamMapping& mapping) {
  std::vector<Field>& all = mapping.latest.schema.fields;
  for (const Field& field : define.schema.fields) {
    if (std::ranges::find(all, field.name, &Field::name) == all.end()) all.push_back(field);
  }
}

// Adds the payload {"no_room":"010"} to the refusal of a stream's next version. It has a 1 for each
// incoming field that is new or changes its type or unit. `mapped` may be null.
Error with_unfit_fields(Error error, const StreamSchema& incoming, const StreamSchema& stored,
                        const StreamMapping* mapped) {
  if (error.code != Errc::too_large || stored.fields.empty()) return error;
  std::string unfit(incoming.fields.size(), '0');
  for (std::size_t i = 0; i < unfit.size(); ++i) {
    const auto old = std::ranges::find(stored.fields, incoming.fields[i].name, &Field::name);
    if (old == stored.fields.end()) {
      unfit[i] = '1';
    } else if (mapped != nullptr) {
      const Field& next = mapped->latest.schema.fields[mapped->columns[i].position];
      if (next.type != old->type || next.decimals != old->decimals || next.unit != old->unit)
        unfit[i] = '1';
    }
  }
  error.payload = R"({"no_room":")" + unfit + "\"}";
  return error;
}

}  // namespace

void StreamTable::start(const std::vector<Define>& stored, bool new_epoch) {
  for (const Define& define : stored) {
    const bool unused = define.schema.fields.empty();
    const auto [known, fresh] = add_stream(define.schema.name).writers.try_emplace(define.token);
    Define& latest = known->second.mapping.latest;
    if (fresh || define.version > latest.version) latest = define;
    // A gateway begins many epochs, so each defines a stream only with its first reading.
    if (new_epoch || latest.schema.fields.empty()) latest.id = 0;
    if (!unused && pays_for_former_epochs(define)) charge(define);
    if (new_epoch || define.id == 0) continue;
    last_id_ = std::max(last_id_, define.id);
    if (unused) continue;
    const auto id_at = [this](std::uint32_t index) { return defines_[index].id; };
    by_id_.insert(std::ranges::upper_bound(by_id_, define.id, {}, id_at),
                  static_cast<std::uint32_t>(defines_.size()));
    defines_.push_back(define);
    if (!pays_for_former_epochs(define)) charge(define);
  }
  for (const auto& [name, stream] : streams_) {
    for (const auto& [token, writer] : stream.writers) {
      const Define& latest = writer.mapping.latest;
      if (latest.id == 0 && !latest.schema.fields.empty() && !pays_for_former_epochs(latest))
        charge(latest);
    }
  }
  resume_sparse(stored, new_epoch);
}

void StreamTable::resume_sparse(const std::vector<Define>& stored, bool new_epoch) {
  std::map<std::pair<std::string, std::string>, std::vector<const Define*>> by_writer;
  for (const Define& define : stored)
    by_writer[{define.schema.name, define.token}].push_back(&define);
  for (auto& [key, versions] : by_writer) {
    std::ranges::stable_sort(versions, {}, &Define::version);
    if (versions.size() < 2 || !SparseStream::is_sparse(versions)) continue;
    Writer& writer = add_stream(key.first).writers[key.second];
    writer.sparse = std::make_unique<SparseStream>();
    for (const Define* const version : versions) {
      Define define = *version;
      if (new_epoch) define.id = 0;
      writer.sparse->add(define);
      list_sparse_fields(define, writer.mapping);
    }
  }
}

StreamTable::Stream& StreamTable::add_stream(const std::string& name) {
  const auto [stream, fresh] = streams_.try_emplace(name);
  if (fresh) stream->second.number = streams_.size() - 1;
  return stream->second;
}

// NOLINTNEXTLINE(bugprone-easily-swappable-parameters)
const Define* StreamTable::latest_of(const std::string& name, const std::string& token) const {
  const auto stream = streams_.find(name);
  if (stream == streams_.end()) return nullptr;
  const auto writer = stream->second.writers.find(token);
  return writer == stream->second.writers.end() ? nullptr : &writer->second.mapping.latest;
}

Result<StreamTable::Mapped> StreamTable::map(const Moment& now, const Append& append) {
  const auto stream = streams_.find(append.schema.name);
  if (stream == streams_.end()) return map_anew(now, append);
  std::map<std::string, Writer>& writers = stream->second.writers;
  const auto writer = writers.find(append.token);
  if (writer == writers.end()) return map_anew(now, append);
  if (writer->second.sparse) return map_sparse(now, append, *writer->second.sparse);
  StreamMapping& mapping = writer->second.mapping;
  if (mapping.incoming != append.schema &&
      (writers.size() > 1 || !remap_fields(mapping, append.schema)))
    return map_anew(now, append);
  RowCheck check = check_rows(mapping, append.rows);
  if (!check.fits) return map_anew(now, append);
  if (check.error) return *std::move(check.error);
  return Mapped{stream->second.number, &mapping, std::move(check.sizes)};
}

Result<StreamTable::Mapped> StreamTable::map_anew(const Moment& now, const Append& append) {
  const Define* const known = latest_of(append.schema.name, append.token);
  Define latest = known == nullptr ? Define{0, 1, {}, append.token} : *known;
  if (!append.rows.empty() && SparseStream::outgrows(latest, append.schema))
    return make_sparse(now, append, latest);
  if (known != nullptr && latest.id == 0) latest.id = last_id_ + 1;
  std::vector<const Define*> others;
  if (const auto stream = streams_.find(append.schema.name); stream != streams_.end()) {
    for (const auto& [token, writer] : stream->second.writers) {
      if (token != append.token) others.push_back(&writer.mapping.latest);
    }
  }
  // Others must not be able to spend much of this writer's share.
  const bool adopts = token_costs_[append.token] < kOwnDefinitionsMax / 8 && has_ample_room();
  Result<StreamMapping> fresh = map_shared_stream(append.schema, append.rows, latest, last_id_ + 1,
                                                  std::move(others), adopts);
  if (!fresh.ok()) return with_unfit_fields(fresh.error(), append.schema, latest.schema, nullptr);
  if (fresh->defines && known != nullptr) reuse_definition(*fresh, defines_);
  RowCheck check = check_rows(*fresh, append.rows);
  if (check.error) return *std::move(check.error);
  if (fresh->defines) {
    const Result<void> afforded =
        check_quota(append, quota_taken_by(fresh->latest), /*sparse=*/false);
    if (!afforded.ok())
      return with_unfit_fields(afforded.error(), append.schema, latest.schema, &*fresh);
  }
  // All checks are done. From here on nothing fails.
  if (fresh->labels_dropped) c_.notice(Notice::Kind::labels_dropped, c_.self(), append.schema.name);
  Stream& stream = add_stream(append.schema.name);
  if (fresh->latest.id > last_id_) {
    add_definition(now, *fresh);
    for (auto& [token, writer] : stream.writers) writer.mapping.incoming = {};  // they map anew
    // Without rows, only the definition makes a flush wait for this append.
    if (append.rows.empty()) tracks_.await_control(append.ticket);
  }
  StreamMapping& mapping = stream.writers[append.token].mapping;
  mapping = *std::move(fresh);
  return Mapped{stream.number, &mapping, std::move(check.sizes)};
}

Result<StreamTable::Mapped> StreamTable::make_sparse(const Moment& now, const Append& append,
                                                     const Define& latest) {
  auto sparse = std::make_unique<SparseStream>();
  for (const Define& each : defines_) {
    if (each.schema.name == append.schema.name && each.token == append.token) sparse->add(each);
  }
  sparse->continue_from(latest);
  Result<Mapped> mapped = map_sparse(now, append, *sparse);
  if (mapped.ok()) add_stream(append.schema.name).writers[append.token].sparse = std::move(sparse);
  return mapped;
}

Result<StreamTable::Mapped> StreamTable::map_sparse(const Moment& now, const Append& append,
                                                    SparseStream& stream) {
  const auto afford = [&](std::size_t cost) { return check_quota(append, cost, /*sparse=*/true); };
  Result<SparseStream::Mapped> mapped = stream.map(append.schema, append.rows, last_id_, afford);
  if (!mapped.ok()) {
    const Define* const known = latest_of(append.schema.name, append.token);
    if (known == nullptr) return mapped.error();
    return with_unfit_fields(mapped.error(), append.schema, known->schema, nullptr);
  }
  Stream& named = add_stream(append.schema.name);
  for (const SparseStream::Batch& batch : mapped->batches) {
    if (batch.mapping.labels_dropped)
      c_.notice(Notice::Kind::labels_dropped, c_.self(), append.schema.name);
    if (batch.mapping.latest.id <= last_id_) continue;
    add_definition(now, batch.mapping);
    list_sparse_fields(batch.mapping.latest, named.writers[append.token].mapping);
  }
  return Mapped{.stream = named.number, .sparse = *std::move(mapped)};
}

void StreamTable::add_definition(const Moment& now, const StreamMapping& mapping) {
  last_id_ = mapping.latest.id;
  by_id_.push_back(static_cast<std::uint32_t>(defines_.size()));
  defines_.push_back(mapping.latest);
  if (mapping.defines) charge(mapping.latest);
  tracks_.cut_control(now, mapping.latest);
}

bool StreamTable::admits(const std::string& stream, bool may_be_new) const {
  const Define* const known = latest_of(stream, "");
  const std::size_t own = token_costs_.contains("") ? token_costs_.at("") : 0;
  return (known != nullptr && !known->schema.fields.empty()) ||
         (may_be_new && is_within_share(own, defines_cost_));
}

Result<void> StreamTable::check_quota(const Append& append, std::size_t cost, bool sparse) {
  const bool in_share = is_within_share(token_costs_[append.token] + cost, defines_cost_ + cost);
  if (!append.token.empty() && !in_share)
    return Error{Errc::too_large,
                 "the token " + append.token +
                     " has used up its share of streams and fields, so it cannot add to " +
                     append.schema.name,
                 kDefinitionsShare};
  // Points and sparse streams leave room for the streams that the configuration names.
  if (sparse || defines_points(append.schema) ? !in_share
                                              : defines_cost_ + cost > kOwnDefinitionsMax)
    return {Errc::too_large,
            "this node has used up its quota of streams and fields, so it cannot add to " +
                append.schema.name +
                (c_.role == Role::gateway
                     ? "; delete and purge unwanted streams, then restart the gateway"
                     : "")};
  // Queries show 1,900 columns. Those beyond 1,500 are a reserve, of which a writer gets a
  // quarter of what the others have left. Its account for that has the key "token\nstream".
  constexpr std::size_t kShownMax = 1900;
  const auto [before, after] = count_shared_columns(append);
  const std::size_t settled = std::max(before, kWriterFieldsMax);
  if (after <= settled) return {};
  std::size_t& taken = token_costs_[append.token + '\n' + append.schema.name];
  if (after + 3 * (taken + after - settled) > kShownMax)
    return Error{Errc::too_large,
                 (append.token.empty() ? "this node" : "the token " + append.token) +
                     " has used up its share of the tags and fields of " + append.schema.name,
                 kDefinitionsShare};
  taken += after - settled;
  return {};
}

void StreamTable::charge(const Define& define) {
  const std::size_t cost = quota_taken_by(define);
  token_costs_[define.token] += cost;
  if (define.token.empty() || token_schemas_.insert(hash_of_schema(define.schema)).second)
    defines_cost_ += cost;
}

// Returns how many tags and fields all writers have given a stream, before and after an append.
// Returns zeros if the writers are too few or too small to crowd each other out.
std::pair<std::size_t, std::size_t> StreamTable::count_shared_columns(const Append& append) const {
  const auto stream = streams_.find(append.schema.name);
  if (stream == streams_.end()) return {};
  std::size_t sum = append.schema.fields.size();
  bool shared = false;
  for (const auto& [token, writer] : stream->second.writers) {
    sum += writer.mapping.latest.schema.fields.size();
    shared = shared || token != append.token;
  }
  if (!shared || sum <= kWriterFieldsMax) return {};
  std::set<std::string_view> names;
  for (const auto& [token, writer] : stream->second.writers) {
    for (const Field& field : writer.mapping.latest.schema.fields) names.insert(field.name);
  }
  const std::size_t before = names.size();
  for (const Field& field : append.schema.fields) names.insert(field.name);
  return {before, names.size()};
}

const Define* StreamTable::find(std::uint64_t id) const {
  const auto id_at = [this](std::uint32_t index) { return defines_[index].id; };
  const auto at = std::ranges::lower_bound(by_id_, id, {}, id_at);
  return at == by_id_.end() || id_at(*at) != id ? nullptr : &defines_[*at];
}

const Define* StreamTable::with_summaries(std::uint64_t id) {
  const Define* const define = find(id);
  if (define == nullptr) return nullptr;
  const auto [known, fresh] = has_summaries_.try_emplace(id);
  if (fresh) known->second = summary_schema(define->schema).has_value();
  return known->second ? define : nullptr;
}

const Define* StreamTable::own_latest(const std::string& stream) const {
  const Define* const known = latest_of(stream, "");
  return known == nullptr || known->id == 0 ? nullptr : known;
}

bool StreamTable::has_ample_room() const {
  return defines_cost_ < kOwnDefinitionsMax / 2;
}

}  // namespace dunlin::replication
