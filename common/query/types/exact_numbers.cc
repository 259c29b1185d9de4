#include "common/query/types/exact_numbers.h"

#include "common/query/types/shapes.h"

namespace dunlin::query {

namespace {

// An operator gives the greatest of these among its operands.
enum class Exactness : std::uint8_t { whole, fraction, inexact };

class ExactnessFinder {
 public:
  explicit ExactnessFinder(Types& types) : types_(types) {}

  Exactness of(const Node& node) {
    if (--steps_left_ < 0) return Exactness::inexact;
    const Operand value = types_.of(node);
    if (is_among(value.type.name, {"int64", "bool"})) return Exactness::whole;
    if (node.kind == Kind::number) return Exactness::fraction;
    if (node.kind == Kind::null) return Exactness::whole;
    if (node.kind == Kind::column) return of_column(node);
    if (node.kind == Kind::subquery) return of_result(*node.first, "");
    if (node.kind == Kind::call) return of_call(node);
    if (node.kind != Kind::unary && node.kind != Kind::choice && !is_arithmetic(node))
      return Exactness::inexact;
    return of_children(node, {Role::left, Role::right, Role::then, Role::otherwise,
                              node.kind == Kind::unary ? Role::operand : Role::left});
  }

 private:
  Exactness of_children(const Node& node, std::initializer_list<Role> roles) {
    Exactness all = Exactness::whole;
    for (const Node* each = node.first; each != nullptr; each = each->next) {
      if (std::ranges::count(roles, each->role) > 0) all = std::max(all, of(*each));
    }
    return all;
  }

  Exactness of_call(const Node& call) {
    const bool divides = is_among(call.name, {"avg", "mean"});
    if (!divides && !is_among(call.name, {"abs", "coalesce", "max", "min", "round", "sum"}))
      return Exactness::inexact;
    if (call.name == "round" && call.children(Role::argument).size() == 1)
      return of(*call.first) == Exactness::inexact ? Exactness::inexact : Exactness::whole;
    return std::max(of_children(call, {Role::argument}),
                    divides ? Exactness::fraction : Exactness::whole);
  }

  Exactness of_column(const Node& column) {
    const Types::Origin origin = types_.origin_of(column);
    if (origin.value != nullptr) return of(*origin.value);
    if (origin.source == nullptr) return Exactness::inexact;
    const Node& table = *origin.source->first;
    if (table.kind == Kind::subquery) return of_result(*table.first, column.name);
    const Node* const common = types_.trees().definition_of(table);
    if (common == nullptr || common->child(Role::column_name) != nullptr) return Exactness::inexact;
    return of_result(*common->child(Role::query), column.name);
  }

  // "" names the first result.
  Exactness of_result(const Node& query, std::string_view name) {
    const std::vector<Node*>& parts = types_.parts_of(query);
    if (parts.size() != 1) return Exactness::inexact;
    const std::vector<Types::Item>& items = types_.results_of(*parts.front());
    const auto found =
        name.empty() ? items.begin() : std::ranges::find(items, name, &Types::Item::name);
    return found == items.end() || found->after_star ? Exactness::inexact : of(*found->value);
  }

  Types& types_;
  int steps_left_ = 200;  // aliases may double an expression at each level
};

}  // namespace

bool is_exact_fraction(Types& types, const sql::Node& expression) {
  return ExactnessFinder(types).of(expression) == Exactness::fraction;
}

}  // namespace dunlin::query
