#pragma once

#include <functional>
#include <map>
#include <set>
#include <string>
#include <vector>

#include "common/query/query.h"

// Finds what cannot follow a rename, so that the gateway asks first (docs/reference/corrections.md,
// "Renames that ask first"). Functions have the errors of query::Reader::query().
namespace dunlin::gateway {

struct Unfollowed {
  std::set<std::string> rules = {}, tables = {}, silences = {};

  bool empty() const { return rules.empty() && tables.empty() && silences.empty(); }
  // Returns a sentence without a full stop that names them, or "".
  std::string text() const;
  // Fails with the reason `needs_confirmation` unless there are none. The payload has the lists.
  Result<void> require_none() const;
};

// An alert that a channel gets again and again. Alertmanager knows it by its device and sensor, and
// would take it for a new one after a rename.
struct ResentAlert {
  std::string rule, node, series;
};
// The rules put this into the context for the features that start before them. Thread-safe.
struct ResentAlerts {
  std::function<std::vector<ResentAlert>()> list;
};

// Returns whether SQL has a name as a whole word, also inside a text such as '$.room'.
bool mentions(const std::string& sql, const std::string& name);

// What a rule consists of, with the views and computed values that it names.
struct RuleTexts {
  std::string sql = {}, formulas = {};
  std::set<std::string> tables = {};  // those that the SQL or a limit() names

  // Returns whether the SQL compares with patterns, which may match any name.
  bool has_patterns() const;
  // Adds the rule and the tables in which a cell has one of the names.
  void check_tables(query::Reader& reader, const std::string& rule,
                    const std::vector<std::string>& names, Unfollowed& found) const;
};
// Returns them by the name of the rule.
Result<std::map<std::string, RuleTexts>> read_rule_texts(query::Reader& reader);

struct DeviceRename {
  std::string former, name;
  std::vector<std::string> earlier = {};  // the names that it had before `former`
};
Result<Unfollowed> unfollowed_by(query::Reader& reader, const DeviceRename& rename);

}  // namespace dunlin::gateway
