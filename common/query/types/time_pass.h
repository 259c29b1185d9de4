#pragma once

#include <unordered_set>

#include "common/query/types/date_call.h"
#include "common/query/types/shapes.h"
#include "common/query/types/time_rewrite.h"

namespace dunlin::query {

// Does the work of rewrite_times(). It visits each node before its children. So a comparison has
// told its operands the zone that they meet before their sums and calls are converted.
class TimePass {
 public:
  TimePass(Types& types, series::ReadSet* read_set, bool is_saved)
      : types_(types), trees_(types.trees()), read_set_(read_set), is_saved_(is_saved) {}

  Result<bool> run();
  // Shows how to spell in a zone what run() has left in UTC, or in the zone of this machine.
  void warn_of_other_zones(const std::string& zone) const;
  void expect_no_stored_dates() { expects_stored_dates_ = false; }

 private:
  // An operand with its node. For a result of a subquery, that node is the `query`.
  struct Side : Operand {
    Node* node;
    std::size_t place = 0, width = 1;  // among the results of that query
    bool in_query() const { return node->kind == Kind::query; }
  };
  enum class Comparison : std::uint8_t { equality, order, extreme };  // the last is min() or max()

  // time_rewrite.cc
  bool may_depend_on_parameters() const;
  Result<void> visit(Node& node);
  Result<void> visit_recursion(const Node& table);
  Side side(Node& node) { return {types_.of(node), &node}; }
  Result<void> convert(const Side& other, const Operand& time);
  // These two texts go around a query of one column, and convert that column.
  static constexpr char kTimesOpen[] = "WITH dunlin_times(x) AS (";
  static std::string times_close(const std::string& zone);
  void convert_member(const Side& member, const std::string& zone);
  void wrap(Node& node, const std::string& open, const std::string& close = ")");
  void replace(const Side& old, const std::string& sql);
  static void wrap_arguments(Node& first, const Node& last, const std::string& open,
                             const std::string& close);
  static std::string zone_argument(const std::string& zone);
  static bool is_wall_clock(const Operand& of);
  static bool has_column(Node& node);
  static Node& first_term(Node& node);
  void note_utc_call(const Node& call);
  std::string local_form(const Node& node, const std::string& zone) const;
  std::string spelled(const Side& of) const;
  static Error refusal(std::string why) { return {Errc::invalid_argument, std::move(why)}; }
  Error needs_zone(const Side& of, const std::string& remedy) const;
  Error needs_number(const Side& field) const;
  Result<void> suspect(const std::string& sentence, const Side& example) const;
  Result<void> refuse_or_warn(const Node& at, const std::string& why) const;

  // time_comparisons.cc
  Result<void> visit_in(Node& node);
  Result<void> visit_join(const Node& source);
  Result<void> visit_compound(const Node& query);
  bool is_recursive(const Node& query) const;
  Operand result_of_part(const Node& part, std::size_t place);
  Result<void> visit_first_time(const Node& column);
  Result<void> compare_rows(const std::vector<Node*>& rows, Comparison how);
  Result<void> compare_with_time(const std::vector<Side>& sides, const Side& time, Comparison how);
  Result<void> compare_without_time(const std::vector<Side>& sides, bool orders);
  void compare_as_dates(const std::vector<Side>& sides);
  Result<void> check_pair(const Side& left, const Side& right, bool orders);
  Result<void> check_numbers(const Side& left, const Side& right, bool orders) const;
  Result<void> check_layouts(const Side& date, const Side& other, bool orders);
  Result<void> check_zones(const Node& at, const Operand& a, const Operand& b) const;
  bool give_zone(Node& call, const std::string& zone);

  // time_arithmetic.cc
  Result<void> visit_arithmetic(Node& node);
  Result<void> visit_sums(Node& last);
  Result<void> convert_sum(Node& sum, const std::string& zone);
  Result<void> check_unit(const Node& sum);
  void convert_factor(Node& factor);
  std::vector<Side> subtracted_dates(const Side& of);

  // time_calls.cc
  Result<void> visit_call(Node& call);
  Result<void> visit_cast(Node& cast);
  Result<void> check_argument(const Node& call, const Side& first) const;
  Result<void> inherit_zone(Node& call, const std::vector<Node*>& arguments);
  Result<void> visit_date_function(Node& node);
  Result<void> visit_format(const Side& format);
  Result<void> give_text_of_time(const Node& node, const DateCall& call);
  void visit_buckets(const Node& table);

  // time_calendar.cc
  Result<void> visit_calendar_call(Node& call, std::size_t arguments);
  Result<void> visit_timezone(Node& call);
  Result<void> visit_reading_of_time(Node& call);
  Result<void> visit_to_text(Node& call);
  Result<void> convert_calendar_cast(Node& cast);
  Result<bool> convert_date_sum(Node& sum);
  Result<void> convert_part_of_length(Node& call, const Side& length);
  Result<std::string> zone_argument_for(const Side& time, const Node& user) const;
  void keep_local_clock(Node& node);

  Types& types_;
  const StatementTrees& trees_;
  series::ReadSet* const read_set_;
  const bool is_saved_;
  std::unordered_set<const Node*> converted_;  // the operands that have become times
  std::unordered_set<const Node*> zoned_;      // the calls to which give_zone() has given one
  std::set<std::pair<const Node*, std::string>> wraps_;
  // The changed nodes that let each row decide between dates and numbers, whatever a parameter is.
  std::unordered_set<const Node*> suit_all_values_;
  // What counts in UTC: the calls with the argument that a zone would follow, and texts with null.
  std::unordered_map<const Node*, const Node*> in_utc_;
  std::unordered_map<const Node*, std::string> met_zones_;  // by the first term of an operand
  bool expects_stored_dates_ = true;                        // in columns that take any value
  bool has_times_ = false, has_localtime_ = false;
  bool names_zones_ = false;  // the SQL has AT TIME ZONE, so its dates may be meant as local ones
};

}  // namespace dunlin::query
