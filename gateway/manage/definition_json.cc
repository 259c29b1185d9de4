#include "gateway/manage/definition_json.h"

namespace dunlin::gateway {

namespace {

using config::Tree;
using nlohmann::ordered_json;

Result<Tree> tree_from(const ordered_json& value, int depth_left) {
  if (depth_left == 0) return Error{Errc::invalid_argument, "the input nests too deeply"};
  Tree tree;
  if (value.is_structured()) {
    tree.kind = value.is_array() ? Tree::Kind::array : Tree::Kind::table;
    for (const auto& [key, each] : value.items()) {
      if (each.is_null()) continue;
      DUNLIN_ASSIGN(Tree inner, tree_from(each, depth_left - 1));
      if (value.is_array()) {
        tree.items.push_back(std::move(inner));
      } else {
        tree.members.push_back({key, std::move(inner)});
      }
    }
  } else if (value.is_string()) {
    tree.kind = Tree::Kind::text;
    tree.text = value.get<std::string>();
  } else if (value.is_boolean()) {
    tree.kind = Tree::Kind::boolean;
    tree.boolean = value.get<bool>();
  } else if (value.is_number_float() || value.get<double>() > 9e18) {
    tree.kind = Tree::Kind::real;
    tree.real = value.get<double>();
  } else {
    tree.kind = Tree::Kind::integer;
    tree.integer = value.get<std::int64_t>();
  }
  return tree;
}

}  // namespace

ordered_json definition_json(const Tree& definition) {
  if (definition.kind == Tree::Kind::integer) return definition.integer;
  if (definition.kind == Tree::Kind::real) return definition.real;
  if (definition.kind == Tree::Kind::boolean) return definition.boolean;
  if (definition.kind == Tree::Kind::array) {
    ordered_json items = ordered_json::array();
    for (const Tree& item : definition.items) items.push_back(definition_json(item));
    return items;
  }
  if (definition.kind != Tree::Kind::table) return definition.text;
  ordered_json members = ordered_json::object();
  for (const auto& [key, member] : definition.members) members[key] = definition_json(member);
  return members;
}

Result<Tree> definition_from(const ordered_json& value) {
  constexpr int kDepthMax = 7;
  if (!value.is_object()) return Error{Errc::invalid_argument, "\"input\" must be an object"};
  return tree_from(value, kDepthMax);
}

}  // namespace dunlin::gateway
