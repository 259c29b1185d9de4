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

// The mapping of a sparse stream only lists its tags and fields, for the other writers to see.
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
      const Field& next = mapped->latest.schema.fields[mapped->positions[i]];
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
    const auto [known, fresh] = streams_.try_emplace({define.schema.name, define.token});
    Define& latest = known->second.latest;
    if (fresh || define.version > latest.version) latest = define;
    // A gateway begins many epochs, so each defines a stream only with its first reading.
    if (new_epoch || latest.schema.fields.empty()) latest.id = 0;
    if (!unused && pays_for_former_epochs(define)) charge(define);
    if (new_epoch || define.id == 0) continue;
    last_id_ = std::max(last_id_, define.id);
    if (unused) continue;
    defines_.push_back(define);
    if (!pays_for_former_epochs(define)) charge(define);
  }
  for (const auto& [name, known] : streams_) {
    if (known.latest.id == 0 && !known.latest.schema.fields.empty() &&
        !pays_for_former_epochs(known.latest))
      charge(known.latest);
  }
  resume_sparse(stored, new_epoch);
}

void StreamTable::resume_sparse(const std::vector<Define>& stored, bool new_epoch) {
  std::map<Key, std::vector<const Define*>> by_writer;
  for (const Define& define : stored)
    by_writer[{define.schema.name, define.token}].push_back(&define);
  for (auto& [key, versions] : by_writer) {
    std::ranges::stable_sort(versions, {}, &Define::version);
    if (versions.size() < 2 || !SparseStream::is_sparse(versions)) continue;
    for (const Define* const version : versions) {
      Define define = *version;
      if (new_epoch) define.id = 0;
      sparse_[key].add(define);
      list_sparse_fields(define, streams_[key]);
    }
  }
}

Result<StreamTable::Mapped> StreamTable::map(const Moment& now, const Append& append) {
  const Rows& rows = append.rows;
  const std::pair key(append.schema.name, append.token);
  if (const auto sparse = sparse_.find(key); sparse != sparse_.end())
    return map_sparse(now, append, sparse->second);
  auto known = streams_.find(key);
  const bool inherited = known != streams_.end() && known->second.latest.id == 0;
  const auto for_other_writers = [&](const auto& visit) {
    for (auto at = streams_.lower_bound({key.first, ""});
         at != streams_.end() && at->first.first == key.first; ++at) {
      if (at != known) visit(at->second);
    }
  };
  std::optional<StreamMapping> fresh;
  if (known == streams_.end() || known->second.incoming != append.schema ||
      !holds(known->second, rows)) {
    Define latest = known == streams_.end() ? Define{0, 1, {}, append.token} : known->second.latest;
    if (!rows.empty() && SparseStream::outgrows(latest, append.schema)) {
      SparseStream sparse;
      for (const Define& each : defines_) {
        if (each.schema.name == key.first && each.token == key.second) sparse.add(each);
      }
      sparse.continue_from(latest);
      Result<Mapped> mapped = map_sparse(now, append, sparse);
      if (mapped.ok()) sparse_.emplace(key, std::move(sparse));
      return mapped;
    }
    if (inherited) latest.id = last_id_ + 1;
    std::vector<const Define*> others;
    for_other_writers([&](const StreamMapping& other) { others.push_back(&other.latest); });
    // Others must not be able to spend much of this writer's share.
    const bool adopts = token_costs_[append.token] < kOwnDefinitionsMax / 8 && has_ample_room();
    Result<StreamMapping> mapped =
        map_shared_stream(append.schema, rows, latest, last_id_ + 1, std::move(others), adopts);
    if (!mapped.ok())
      return with_unfit_fields(mapped.error(), append.schema, latest.schema, nullptr);
    fresh = *std::move(mapped);
    if (fresh->defines && known != streams_.end()) reuse_definition(*fresh, defines_);
  }
  DUNLIN_ASSIGN(std::vector<std::size_t> sizes, row_sizes(fresh ? *fresh : known->second, rows));
  if (fresh && fresh->defines) {
    const Result<void> afforded =
        check_quota(append, quota_taken_by(fresh->latest), /*sparse=*/false);
    if (!afforded.ok() && known != streams_.end())
      return with_unfit_fields(afforded.error(), append.schema, known->second.latest.schema,
                               &*fresh);
    DUNLIN_TRY(afforded);
  }
  // All checks are done. From here on nothing fails.
  if (fresh) {
    if (fresh->labels_dropped)
      c_.notice(Notice::Kind::labels_dropped, c_.self(), append.schema.name);
    if (fresh->latest.id > last_id_) {
      add_definition(now, *fresh);
      for_other_writers([](StreamMapping& other) { other.incoming = {}; });  // they map anew
      // Without rows, only the definition makes a flush wait for this append.
      if (rows.empty()) tracks_.await_control(append.ticket);
    }
    known = streams_.insert_or_assign(key, *std::move(fresh)).first;
  }
  return Mapped{&known->second, std::move(sizes)};
}

Result<StreamTable::Mapped> StreamTable::map_sparse(const Moment& now, const Append& append,
                                                    SparseStream& stream) {
  const auto afford = [&](std::size_t cost) { return check_quota(append, cost, /*sparse=*/true); };
  Result<SparseStream::Mapped> mapped = stream.map(append.schema, append.rows, last_id_, afford);
  if (!mapped.ok()) {
    const auto known = streams_.find({append.schema.name, append.token});
    if (known == streams_.end()) return mapped.error();
    return with_unfit_fields(mapped.error(), append.schema, known->second.latest.schema, nullptr);
  }
  for (const SparseStream::Batch& batch : mapped->batches) {
    if (batch.mapping.labels_dropped)
      c_.notice(Notice::Kind::labels_dropped, c_.self(), append.schema.name);
    if (batch.mapping.latest.id <= last_id_) continue;
    add_definition(now, batch.mapping);
    list_sparse_fields(batch.mapping.latest, streams_[{append.schema.name, append.token}]);
  }
  return Mapped{.sparse = *std::move(mapped)};
}

void StreamTable::add_definition(const Moment& now, const StreamMapping& mapping) {
  last_id_ = mapping.latest.id;
  defines_.push_back(mapping.latest);
  if (mapping.defines) charge(mapping.latest);
  tracks_.cut_control(now, mapping.latest);
}

bool StreamTable::admits(const std::string& stream, bool may_be_new) const {
  const auto known = streams_.find({stream, ""});
  const std::size_t own = token_costs_.contains("") ? token_costs_.at("") : 0;
  return (known != streams_.end() && !known->second.latest.schema.fields.empty()) ||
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
  const auto first = streams_.lower_bound({append.schema.name, ""});
  auto end = first;
  std::size_t sum = append.schema.fields.size();
  bool shared = false;
  for (; end != streams_.end() && end->first.first == append.schema.name; ++end) {
    sum += end->second.latest.schema.fields.size();
    shared = shared || end->first.second != append.token;
  }
  if (!shared || sum <= kWriterFieldsMax) return {};
  std::set<std::string_view> names;
  for (auto at = first; at != end; ++at) {
    for (const Field& field : at->second.latest.schema.fields) names.insert(field.name);
  }
  const std::size_t before = names.size();
  for (const Field& field : append.schema.fields) names.insert(field.name);
  return {before, names.size()};
}

const Define* StreamTable::find(std::uint64_t id) const {
  const auto define = std::ranges::find(defines_, id, &Define::id);
  return define == defines_.end() ? nullptr : &*define;
}

const Define* StreamTable::with_summaries(std::uint64_t id) {
  const Define* const define = find(id);
  if (define == nullptr) return nullptr;
  const auto [known, fresh] = has_summaries_.try_emplace(id);
  if (fresh) known->second = summary_schema(define->schema).has_value();
  return known->second ? define : nullptr;
}

const Define* StreamTable::own_latest(const std::string& stream) const {
  const auto known = streams_.find({stream, ""});
  return known == streams_.end() || known->second.latest.id == 0 ? nullptr : &known->second.latest;
}

bool StreamTable::has_ample_room() const {
  return defines_cost_ < kOwnDefinitionsMax / 2;
}

}  // namespace dunlin::replication
