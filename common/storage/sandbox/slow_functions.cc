#include "common/storage/sandbox/slow_functions.h"

#include <algorithm>
#include <cmath>
#include <map>
#include <memory>
#include <span>

#include "common/base/owned.h"
#include "common/base/text/text.h"
#include "common/storage/sandbox/regexp.h"

namespace dunlin::storage {

namespace {

using Arguments = std::span<sqlite3_value*>;

constexpr double kCallStepsMax = 2e8;   // a step takes up to 5 ns
constexpr unsigned kJsonSubtype = 'J';  // SQLite marks the results of its JSON functions so
// SQLITE_RESULT_SUBTYPE. Older headers lack it, but a host may bring a newer library that demands
// it. Older libraries ignore it.
constexpr int kResultSubtype = 0x001000000;
constexpr int kJsonPathBytesMax = 2000;
constexpr std::size_t kOriginalsMax = 32;  // prepared statements to keep

std::string_view text_in(sqlite3_value* value) {
  const auto* const text = reinterpret_cast<const char*>(sqlite3_value_text(value));
  return text == nullptr ? "" : text;
}

// Returns the size of a text or blob, without converting the value.
double bytes_in(sqlite3_value* value) {
  const int type = sqlite3_value_type(value);
  return type == SQLITE_TEXT || type == SQLITE_BLOB ? sqlite3_value_bytes(value) : 1;
}

// These functions return the most steps that a call can take.

double steps_of_product(Arguments given) {
  return bytes_in(given[0]) * bytes_in(given[1]);
}

// memcmp() compares many bytes in a step, and the shortest member of a JSON object has five.
double steps_of_search(Arguments given) {
  return steps_of_product(given) / 25;
}

// %.Nc repeats a character N times, even after the result has become too long.
double steps_of_printf(Arguments given) {
  if (given.empty() || sqlite3_value_type(given[0]) == SQLITE_NULL) return 0;
  const Owned<sqlite3_value, sqlite3_value_free> copy(sqlite3_value_dup(given[0]));
  const std::string_view format = copy != nullptr ? text_in(copy.get()) : "";
  double steps = 0, largest = 0;
  for (sqlite3_value* const value : given.subspan(1))
    largest = std::max(largest, std::abs(sqlite3_value_double(value)));
  for (std::size_t dot = format.find('.'); dot != format.npos; dot = format.find('.', dot + 1)) {
    const std::size_t end = format.find_first_not_of("0123456789*l", dot + 1);
    if (end == format.npos || format[end] != 'c') continue;
    const std::string_view precision = format.substr(dot + 1, end - dot - 1);
    const std::string_view digits = precision.substr(0, precision.find('l'));
    if (digits.empty()) continue;
    steps += digits == "*" ? largest : number_from<double>(digits).value_or(INFINITY);
  }
  return steps;
}

// SQLite recurses for each level of a path that it creates, until the stack overflows.
double steps_of_json_edit(Arguments given) {
  for (std::size_t i = 1; i < given.size(); i += 2) {
    if (bytes_in(given[i]) > kJsonPathBytesMax) return INFINITY;
  }
  return 0;
}

// REGEXP limits its own work.
double steps_of_regexp(Arguments) {
  return 0;
}

struct SlowFunction {
  const char* name;
  int arguments;  // -1: any number
  double (*steps)(Arguments);
};

constexpr SlowFunction kSlowFunctions[] = {
    {"like", 2, steps_of_product},           {"like", 3, steps_of_product},
    {"glob", 2, steps_of_product},           {"trim", 2, steps_of_product},
    {"ltrim", 2, steps_of_product},          {"rtrim", 2, steps_of_product},
    {"instr", 2, steps_of_search},           {"replace", 3, steps_of_search},
    {"json_patch", 2, steps_of_search},      {"printf", -1, steps_of_printf},
    {"format", -1, steps_of_printf},         {"json_set", -1, steps_of_json_edit},
    {"json_insert", -1, steps_of_json_edit}, {"regexp", 2, steps_of_regexp}};

// Calls SQLite's own functions in a second connection, because ours hide them in the first.
class Originals {
 public:
  Result<void> call(std::string_view name, Arguments given, sqlite3_context* out) {
    const bool json = name.starts_with("json_");
    std::string sql = "SELECT " + std::string(name) + "(";
    for (std::size_t i = 0; i < given.size(); ++i) {
      sql += i == 0 ? "" : ",";
      sql += json && sqlite3_value_subtype(given[i]) == kJsonSubtype ? "json(?)" : "?";
    }
    DUNLIN_ASSIGN(sqlite3_stmt* const select, prepared(sql + ")"));
    for (const int limit : {SQLITE_LIMIT_LENGTH, SQLITE_LIMIT_LIKE_PATTERN_LENGTH})
      sqlite3_limit(db_.raw(), limit, sqlite3_limit(sqlite3_context_db_handle(out), limit, -1));
    int code = SQLITE_OK;
    for (std::size_t i = 0; i < given.size() && code == SQLITE_OK; ++i)
      code = sqlite3_bind_value(select, static_cast<int>(i + 1), given[i]);
    if (code == SQLITE_OK) code = sqlite3_step(select);
    if (code == SQLITE_ROW) {
      sqlite3_result_value(out, sqlite3_column_value(select, 0));
      if (json) sqlite3_result_subtype(out, kJsonSubtype);
    } else {
      sqlite3_result_error(out, sqlite3_errmsg(db_.raw()), -1);
      sqlite3_result_error_code(out, code);
    }
    sqlite3_reset(select);
    sqlite3_clear_bindings(select);
    return {};
  }

 private:
  Result<sqlite3_stmt*> prepared(const std::string& sql) {
    if (const auto known = selects_.find(sql); known != selects_.end()) return known->second.raw();
    if (db_.raw() == nullptr) {
      DUNLIN_ASSIGN(db_, Connection::open(":memory:", SQLITE_OPEN_READWRITE));
    }
    if (selects_.size() == kOriginalsMax) selects_.clear();
    sqlite3_limit(db_.raw(), SQLITE_LIMIT_LENGTH, INT32_MAX);
    DUNLIN_ASSIGN(Statement select, db_.prepare(sql));
    return selects_.emplace(sql, std::move(select)).first->second.raw();
  }

  Connection db_;
  std::map<std::string, Statement> selects_;
};

struct LimitedFunction {
  const SlowFunction& function;
  std::function<bool()> expired;
  std::shared_ptr<Originals> originals;
};

// Answers the usual LIKE and GLOB without a second connection. Returns false for other calls.
bool match_directly(std::string_view name, Arguments given, sqlite3_context* out) {
  const int pattern_max =
      sqlite3_limit(sqlite3_context_db_handle(out), SQLITE_LIMIT_LIKE_PATTERN_LENGTH, -1);
  const auto is_text = [](sqlite3_value* value) {
    return sqlite3_value_type(value) == SQLITE_TEXT;
  };
  if ((name != "like" && name != "glob") || given.size() != 2 ||
      !std::ranges::all_of(given, is_text) || bytes_in(given[0]) > pattern_max)
    return false;
  const char *const pattern = text_in(given[0]).data(), *const text = text_in(given[1]).data();
  const int differs =
      name == "like" ? sqlite3_strlike(pattern, text, 0) : sqlite3_strglob(pattern, text);
  sqlite3_result_int(out, differs == 0 ? 1 : 0);
  return true;
}

void call_limited(sqlite3_context* out, int count, sqlite3_value** values) {
  const auto& limited = *static_cast<const LimitedFunction*>(sqlite3_user_data(out));
  const std::string_view name = limited.function.name;
  const Arguments given(values, static_cast<std::size_t>(count));
  if (limited.expired()) return sqlite3_result_error(out, "the statement takes too long", -1);
  if (limited.function.steps(given) > kCallStepsMax) {
    const std::string error = "the arguments of " + std::string(name) + "() are too large";
    return sqlite3_result_error(out, error.c_str(), -1);
  }
  if (name == "regexp") return sql_regexp(out, values);
  if (match_directly(name, given, out)) return;
  const Result<void> called = limited.originals->call(name, given, out);
  if (called.ok()) return;
  if (called.error().code == Errc::io) return sqlite3_result_error_nomem(out);
  sqlite3_result_error(out, called.error().context.c_str(), -1);
}

}  // namespace

Result<void> limit_slow_functions(Connection& db, std::function<bool()> expired) {
  const auto originals = std::make_shared<Originals>();
  const auto destroy = [](void* limited) { delete static_cast<LimitedFunction*>(limited); };
  for (const SlowFunction& function : kSlowFunctions) {
    int flags = SQLITE_UTF8 | SQLITE_DETERMINISTIC | SQLITE_INNOCUOUS;
    if (std::string_view(function.name).starts_with("json_"))
      flags |= SQLITE_SUBTYPE | kResultSubtype;
    if (sqlite3_create_function_v2(db.raw(), function.name, function.arguments, flags,
                                   new LimitedFunction{function, expired, originals}, call_limited,
                                   nullptr, nullptr, destroy) != SQLITE_OK)
      return sqlite_error(db.raw(), "cannot limit a function");
  }
  return {};
}

Result<void> check_program_size(sqlite3_stmt* statement) {
  // On values of 256 KiB, a function takes up to 3 ms, and another instruction a hundredth of that.
  constexpr std::int64_t kFunctionCost = 100, kCostMax = 220'000;
  constexpr int kSmallProgramBytes = 100'000;  // a smaller program cannot reach the limit
  if (sqlite3_stmt_isexplain(statement) != 0 ||
      sqlite3_stmt_status(statement, SQLITE_STMTSTATUS_MEMUSED, 0) < kSmallProgramBytes)
    return {};
  const std::string explain = std::string("EXPLAIN ") + sqlite3_sql(statement);
  sqlite3_stmt* program = nullptr;
  sqlite3_prepare_v2(sqlite3_db_handle(statement), explain.c_str(), -1, &program, nullptr);
  std::int64_t cost = 0;
  int code = SQLITE_ERROR;
  while (program != nullptr && cost <= kCostMax && (code = sqlite3_step(program)) == SQLITE_ROW) {
    const std::string_view opcode = text_in(sqlite3_column_value(program, 1));
    const bool calls = opcode == "Function" || opcode == "PureFunc" || opcode == "AggStep";
    cost += calls ? kFunctionCost : 1;
  }
  sqlite3_finalize(program);
  if (code == SQLITE_DONE) return {};
  return {Errc::invalid_argument, "the statement is too complex; call at most 2000 functions"};
}

}  // namespace dunlin::storage
