#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "common/base/time/time_zone.h"
#include "common/series/datum.h"
#include "gateway/influxql/pattern.h"

// InfluxQL, the query language of InfluxDB 1 (docs/reference/influxql.md). Times and durations are
// nanoseconds in this folder.
namespace dunlin::influxql {

using series::Datum;
// The type of a field, or `null` if it is unknown. Of two types the greater one wins.
using Type = Datum::Kind;

enum class Op {
  add,
  subtract,
  multiply,
  divide,
  modulo,
  bit_and,
  bit_or,
  bit_xor,
  equal,  // the operators from here on give a boolean
  unequal,
  less,
  less_equal,
  greater,
  greater_equal,
  matches,
  matches_not,
  all,  // AND, of any number of operands
  any   // OR
};

enum class Cast { none, field, tag, real, integer, text, boolean };  // such as "x"::tag

struct Expr {
  enum class Kind {
    literal,    // a number or a boolean in `value`
    text,       // in `text`
    duration,   // in `value`
    pattern,    // in `pattern`
    name,       // `text` and `cast`
    wildcard,   // * with `cast`
    call,       // the function `text`, in lower case, of `args`
    operation,  // `op` of `args`
    // The parser does not make the remaining kinds. Each stands for the item `slot` of a list.
    field,  // of Row::fields; if it is null and there is an argument, that argument counts
    tag,    // of Row::tags
    track,  // of Row::tracks
    math    // of the functions of numbers, applied to `args`
  };

  Kind kind = Kind::literal;
  Op op = Op::add;
  Cast cast = Cast::none;
  Datum value = {};
  std::string text = {};
  std::shared_ptr<const Pattern> pattern = {};
  std::size_t slot = 0;
  std::vector<Expr> args = {};

  // Returns whether this expression or any within it has a kind.
  bool contains(Kind wanted) const;
};

// A measurement, or all that match a pattern. The database and the policy may be empty.
struct Source {
  std::string database = {}, policy = {}, name = {};
  std::shared_ptr<const Pattern> pattern = {};
};

struct Column {
  Expr expr;
  std::string alias = {};
};

enum class Fill { null, none, previous, linear, number };

struct Statement {
  enum class Kind {
    select,
    create_database,
    show_databases,
    show_policies,
    show_measurements,
    show_tag_keys,
    show_tag_values,
    show_field_keys,
    show_series,
    create_policy,  // also CREATE DATABASE ... WITH; the kinds from here on need an operator
    alter_policy,
    remove,  // DELETE; the kinds from here on delete
    drop_series,
    drop_measurement,
    drop_policy,
    drop_database
  };

  Kind kind = Kind::select;
  std::string database = {};  // after ON or DATABASE
  std::vector<Column> columns = {};
  std::vector<Source> sources = {};        // after FROM or WITH MEASUREMENT; empty in SHOW: all
  std::vector<Statement> subqueries = {};  // after FROM
  std::optional<Expr> condition = {};
  std::vector<Expr> dimensions = {};  // after GROUP BY
  Fill fill = Fill::null;
  Datum fill_value = {};
  bool has_order = false, descending = false;
  std::int64_t limit = 0, offset = 0, series_limit = 0, series_offset = 0;  // 0: none
  std::optional<TimeZone> zone = {};

  bool counts = false, exact = false;  // SHOW ... [EXACT] CARDINALITY

  // WITH KEY selects the keys that are listed or match the pattern, or else all the others.
  std::vector<std::string> keys = {};
  std::shared_ptr<const Pattern> key_pattern = {};
  bool other_keys = false;

  // These members describe a retention policy.
  std::string policy = {};
  std::optional<std::int64_t> duration = {};  // in nanoseconds; 0: for ever
  bool makes_default = false;

  bool changes() const { return kind >= Kind::create_policy; }
  bool deletes() const { return kind >= Kind::remove; }
};

// Returns the error for a statement that makes no sense.
inline Error invalid(std::string what) {
  return {Errc::invalid_argument, std::move(what)};
}

}  // namespace dunlin::influxql
