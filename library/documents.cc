// Keeps JSON objects in an ordinary table, with a row for each top-level member.
//
// A further row with the member '' says that the document exists. An edit never writes that row, so
// a removal on another node wins, even over an edit that adds a member.
#include "common/base/text/json.h"
#include "common/query/output/format_table.h"
#include "library/state.h"

namespace dunlin {

namespace {

constexpr const char* kCreateDocuments =
    "CREATE TABLE IF NOT EXISTS documents(collection TEXT, id TEXT, member TEXT, value TEXT,"
    " PRIMARY KEY(collection, id, member))";

// ?3 is an array of pairs with a member's name and its JSON text.
constexpr const char* kDeleteOtherMembers =
    "DELETE FROM documents WHERE collection = ?1 AND id = ?2"
    " AND member NOT IN (SELECT value ->> 0 FROM json_each(?3));";
// These are the members that an edit has added while another node removed the document.
constexpr const char* kDeleteLeftMembers =
    "DELETE FROM documents WHERE collection = ?1 AND id = ?2"
    " AND member NOT IN (SELECT value ->> 0 FROM json_each(?3)) AND NOT EXISTS"
    " (SELECT 1 FROM documents WHERE collection = ?1 AND id = ?2 AND member = '');";
constexpr const char* kDeleteSomeMembers =
    "DELETE FROM documents WHERE collection = ?1 AND id = ?2 AND member IN"
    " (SELECT member FROM documents WHERE collection = ?1 AND id = ?2"
    " AND member NOT IN (SELECT value ->> 0 FROM json_each(?3)) ORDER BY member LIMIT ?4)"
    " AND (?5 OR NOT EXISTS"
    " (SELECT 1 FROM documents WHERE collection = ?1 AND id = ?2 AND member = ''))"
    " RETURNING member = ''";
constexpr std::int64_t kWriteRowsMax = 1000;
constexpr const char* kWriteMembers =
    "INSERT INTO documents SELECT ?1, ?2, value ->> 0, json(value ->> 1) FROM json_each(?3)"
    " WHERE true ON CONFLICT DO UPDATE SET value = excluded.value"
    " WHERE documents.value IS NOT excluded.value";

// Splits the text itself, because a parser would round long numbers.
Result<std::string> members_of(const std::string& text) {
  const std::size_t open = text.find('{');
  if (!parse_json(text).is_object() || text.find('\0') != text.npos)
    return {Errc::invalid_argument, "a document is a JSON object of at most 100 levels"};
  std::map<std::string, std::string> members;
  std::string name;
  int depth = 0;
  bool quoted = false;
  for (std::size_t at = open + 1, begin = at; depth >= 0; ++at) {
    const char c = text[at];
    if (quoted && c == '\\') ++at;
    if (c == '"') quoted = !quoted;
    if (quoted) continue;
    depth += (c == '[' || c == '{') - (c == ']' || c == '}');
    if (depth > 0 || (depth == 0 && c != ':' && c != ',')) continue;
    const std::string part = text.substr(begin, at - begin);
    begin = at + 1;
    if (c == ':') {
      name = parse_json(part).get<std::string>();
      if (name.empty() || name.find('\0') != name.npos)
        return {Errc::invalid_argument, "a member needs a name, without zero bytes"};
    } else if (!name.empty()) {
      members[name] = part;
    }
  }
  members[""] = "{}";
  nlohmann::json pairs = nlohmann::json::array();
  for (const auto& [member, value] : members)
    pairs.push_back(nlohmann::json::array({member, value}));
  return pairs.dump();
}

Result<bool> has_documents(Database::State& state) {
  DUNLIN_ASSIGN(const SqlResult found,
                state.backend->read_tables(
                    "SELECT 1 FROM dunlin_schema WHERE type = 'table' AND name = 'documents'", {}));
  return !found.rows.empty();
}

enum class Whose { any, removed };  // `removed` spares a document that exists

// Deletes the rows of a document that `kept` does not list, in as many writes as they need. Patches
// can give a document more members than one write has rows. The first write has the member '', so
// the document is gone at once. Returns whether that member was deleted.
Result<bool> delete_members(Database::State& state, const std::string& collection,
                            const std::string& id, const std::string& kept,
                            Whose whose = Whose::any) {
  bool existed = false;
  for (std::int64_t part = kWriteRowsMax;;) {
    const Result<SharedTables::Written> deleted = state.write(
        kDeleteSomeMembers, {collection, id, kept, part, std::int64_t{whose == Whose::any}});
    if (!deleted.ok()) {
      if (deleted.error().code != Errc::too_large || state.in_transaction() || (part /= 2) == 0)
        return deleted.error();
      continue;
    }
    const std::vector<SqlValues>& rows = deleted->returned.rows;
    existed = existed || std::ranges::count(rows, SqlValues{std::int64_t{1}}) > 0;
    if (std::ssize(rows) < part) return existed;
  }
}

Result<void> write_members(Database::State& state, const char* deletion,
                           const std::string& collection, const std::string& id,
                           const std::string& text) {
  DUNLIN_ASSIGN(std::string members, members_of(text));
  DUNLIN_ASSIGN(const bool exists, has_documents(state));
  if (!exists && state.in_transaction())
    return {Errc::invalid_argument,
            "the first document creates a table, so write it outside a transaction"};
  if (!exists) {
    const Result<SharedTables::Written> made = state.write(kCreateDocuments, {});
    if (!made.ok() && made.error().code == Errc::untrusted)
      return {Errc::untrusted,
              std::string("documents need a table; run this at a server: ") + kCreateDocuments};
    DUNLIN_TRY(made);
  }
  const SqlValues values{collection, id, members};
  const std::string both = deletion + std::string(kWriteMembers);
  const Result<SharedTables::Written> written = state.write(both, values);
  if (written.ok()) return {};
  if (written.error().code != Errc::too_large || state.in_transaction()) return written.error();
  // Too many old members may have to go. Delete nothing unless the new ones fit into a write.
  DUNLIN_TRY(state.backend->tables().dry_run(kWriteMembers, values));
  // A reader sees no document without the member '', so its left members go first.
  DUNLIN_TRY(delete_members(state, collection, id, members, Whose::removed));
  DUNLIN_TRY(state.write(kWriteMembers, values));
  if (deletion == kDeleteOtherMembers) DUNLIN_TRY(delete_members(state, collection, id, members));
  return {};
}

using Documents = std::vector<std::pair<std::string, std::string>>;

// Returns the documents that meet a condition on `collection` and `id`.
Result<Documents> read_documents(Database::State& state, const std::string& condition,
                                 const SqlValues& values) {
  DUNLIN_ASSIGN(const bool exists, has_documents(state));
  if (!exists) return Documents();
  DUNLIN_ASSIGN(
      const SqlResult members,
      state.read_table(
          "documents",
          "SELECT id, member, value FROM {} WHERE " + condition + " ORDER BY id, member", values));
  Documents all;
  for (const SqlValues& row : members.rows) {
    const std::string id = query::plain_text(row.at(0)), member = query::plain_text(row.at(1));
    if (member.empty()) all.emplace_back(id, "{}");
    if (member.empty() || all.empty() || all.back().first != id) continue;
    // Anybody may write the table with SQL, so a value need not be JSON.
    const std::string value = query::plain_text(row.at(2));
    if (parse_json(value).is_discarded())
      return {Errc::corrupt, "the member " + member + " of the document " + id + " is no JSON"};
    std::string& text = all.back().second;
    text.pop_back();
    if (text.size() > 1) text += ',';
    query::append_json(text, std::string_view(member));
    text += ":" + value + "}";
  }
  return all;
}

}  // namespace

Result<void> Database::put_document(const std::string& collection, const std::string& id,
                                    const std::string& text) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  return write_members(*state_, kDeleteOtherMembers, collection, id, text);
}

Result<void> Database::patch_document(const std::string& collection, const std::string& id,
                                      const std::string& text) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  return write_members(*state_, kDeleteLeftMembers, collection, id, text);
}

Result<std::optional<std::string>> Database::get_document(const std::string& collection,
                                                          const std::string& id) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  DUNLIN_ASSIGN(Documents found,
                read_documents(*state_, "collection = ?1 AND id = ?2", {collection, id}));
  return found.empty() ? std::nullopt : std::optional(std::move(found[0].second));
}

Result<Documents> Database::documents(const std::string& collection) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  return read_documents(*state_, "collection = ?1", {collection});
}

Result<bool> Database::remove_document(const std::string& collection, const std::string& id) {
  DUNLIN_ASSIGN(const State::Use use, State::use(state_));
  DUNLIN_ASSIGN(const bool exists, has_documents(*state_));
  if (!exists) return false;
  return delete_members(*state_, collection, id, "[]");
}

}  // namespace dunlin
