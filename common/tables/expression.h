#pragma once

#include <map>

#include "common/base/time/time.h"
#include "common/storage/sandbox/sandbox.h"
#include "common/tables/definition.h"

namespace dunlin::tables {

// A deterministic expression over one row: that of a fill or a CHECK.
struct Expression {
  struct Operand {
    // The position in the key, followed by Table::columns. Empty for a dropped column.
    std::optional<std::size_t> place;
    Type type = Type::any;
    Value fallback = {};  // the value of a dropped column
    std::string collation = {};
  };
  DefinitionId id = 0;
  std::string text;  // `dunlin_N` stands for operands[N]; a fill writes operands[0]
  std::vector<Operand> operands;
  Type type = Type::any;  // of the result
};

// Evaluates expressions as generated columns of a database in memory. SQLite refuses there whatever
// is not deterministic, such as random() and date('now'). Not thread-safe.
class Evaluator {
 public:
  Evaluator() = default;
  Evaluator(const Evaluator&) = delete;

  // The expressions of a transaction share `time_max`, and each row adds a little to what is left.
  void begin_transaction() { spent_ = {}; }
  void begin_row();
  Duration time_max = std::chrono::seconds(5);

  // Returns `invalid_argument` if the expression fails, or its result has another type. Every node
  // gets that error for the same row. Other errors, such as `timeout`, must not decide a value.
  Result<Value> evaluate(const Expression& expression, const std::vector<Value>& key,
                         const std::vector<Value>& values);

 private:
  Result<storage::Statement> compile(const Expression& expression);
  Result<Value> compute(const Expression& expression, const std::vector<Value>& key,
                        const std::vector<Value>& values);

  Duration spent_{}, began_{};
  std::optional<storage::Sandbox> db_;
  std::map<DefinitionId, storage::Statement> statements_;
};

// The columns that an expression may name, with their ids.
using NamedIds = std::vector<std::pair<std::string, DefinitionId>>;
// Puts an expression into `out.text` with `dunlin_N` for its columns, and appends missing columns
// to `out.ids`. Returns `invalid_argument` unless it is a deterministic expression over one row.
Result<void> bind_columns(std::string_view expression, const std::string& table,
                          const NamedIds& columns, Alteration& out);
// Undoes bind_columns(). `names` has the name of each operand.
std::string with_names(std::string_view text, const std::vector<std::string>& names);

}  // namespace dunlin::tables
