// The command `device replace` (docs/guides/manage.md, "Replace a broken board").
#include <cstdio>

#include "cli/commands/scope.h"
#include "common/config/nearest.h"
#include "common/formats/format_table.h"

namespace dunlin::cli {

namespace {

struct ReplaceArguments {
  std::string old_board, new_board;
  bool undo = false;
};

struct Board {
  std::string node, name, cell, replaced_by;
  bool up = false, revoked = false;
};

Result<std::vector<Board>> boards_of(const NodeArguments& args) {
  DUNLIN_TRY(call_gateway(args, "GET", "/v1/rollouts"));  // an agent knows no other devices
  DUNLIN_ASSIGN(const nlohmann::json report, call_gateway(args, "GET", "/v1/nodes"));
  std::vector<Board> boards;
  for (const nlohmann::json& each : report.at("nodes")) {
    if (each.at("role") != "agent") continue;
    const nlohmann::json successor = each.value("replaced_by", nlohmann::json());
    boards.push_back({each.at("node"), each.at("name"), each.at("cell"),
                      successor.is_null() ? "" : successor, each.at("state") == "up",
                      each.at("revoked")});
  }
  return boards;
}

// Finds a board by its id or name. Of several with one name, the new one is the connected one.
Result<Board> find_board(const std::vector<Board>& boards, const std::string& word, bool is_new) {
  std::vector<Board> found;
  std::vector<std::string> names;
  std::string ids;
  for (const Board& board : boards) {
    names.push_back(board.name);
    if (board.node != word && board.name != word) continue;
    found.push_back(board);
    ids += "\n  " + board.node + (board.revoked ? " revoked" : board.up ? " up" : " down");
  }
  if (found.empty())
    return {Errc::not_found, "no device is called \"" + word + "\"" +
                                 (is_new ? "; start the new board first, so that a gateway sees it"
                                         : config::did_you_mean(word, names))};
  if (found.size() > 1)
    std::erase_if(found,
                  [&](const Board& board) { return (board.up && !board.revoked) != is_new; });
  if (found.size() == 1) return found[0];
  return {Errc::invalid_argument, "several devices are called " + word + "; use an id:" + ids};
}

Result<void> check_boards(const std::vector<Board>& boards, const Board& old, const Board& next) {
  const auto refuse = [](const std::string& why) { return Error{Errc::invalid_argument, why}; };
  if (old.node == next.node) return refuse("a device cannot replace itself; name the new board");
  if (next.revoked) return refuse("the new board " + next.node + " is revoked");
  if (!old.replaced_by.empty())
    return refuse(old.node + " was replaced already; replace its successor " + old.replaced_by);
  if (old.up && !next.up)
    return refuse(old.name + " is connected and " + next.name +
                  " is not; name the broken board first, or start the new one");
  // A repaired board may return to its own device, but one board cannot continue two devices.
  if (next.replaced_by == old.node) return {};
  if (!next.replaced_by.empty() || std::ranges::count(boards, next.node, &Board::replaced_by) > 0)
    return refuse("the board " + next.node + " belongs to the history of another device; add it " +
                  "with a new bundle, or take that replacement back with --undo");
  return {};
}

Result<int> replace_board(const NodeArguments& args, const ReplaceArguments& given) {
  if (given.new_board.empty()) return {Errc::invalid_argument, "name the old and the new board"};
  DUNLIN_ASSIGN(const std::vector<Board> boards, boards_of(args));
  DUNLIN_ASSIGN(const Board old, find_board(boards, given.old_board, false));
  DUNLIN_ASSIGN(const Board next, find_board(boards, given.new_board, true));
  DUNLIN_TRY(check_boards(boards, old, next));
  DUNLIN_TRY(call_gateway(args, "PUT", "/v1/replacements/" + old.node,
                          {{"new_node", next.node}, {"name", old.name}}));
  std::printf("The board %s now continues %s, with its readings, settings and rules.\n",
              next.node.c_str(), query::printable(old.name).c_str());
  if (old.up) std::puts("The old board is still connected. Its readings join the same series.");
  if (!old.cell.empty() && !next.cell.empty() && old.cell != next.cell)
    std::printf("The new board stays in the cell %s, so settings and rules for %s do not apply.\n",
                query::printable(next.cell).c_str(), query::printable(old.cell).c_str());
  std::printf("`dunlin device replace %s --undo` takes this back.\n", next.node.c_str());
  if (!old.revoked)
    std::printf("The old board's key stays valid until you run `dunlin device revoke %s`.\n",
                old.node.c_str());
  return kOk;
}

Result<int> undo_replacement(const NodeArguments& args, const ReplaceArguments& given) {
  if (!given.new_board.empty()) return {Errc::invalid_argument, "--undo takes one device"};
  DUNLIN_ASSIGN(const std::vector<Board> boards, boards_of(args));
  DUNLIN_ASSIGN(const Board board, find_board(boards, given.old_board, true));
  DUNLIN_ASSIGN(const nlohmann::json undone,
                call_gateway(args, "DELETE", "/v1/replacements/" + board.node));
  std::printf("Took back the replacement of the board %s.\n",
              query::printable(undone.at("old_node")).c_str());
  return kOk;
}

}  // namespace

void add_replace_command(CLI::App& app, Command& chosen) {
  const auto given = std::make_shared<ReplaceArguments>();
  const NodeCommand replace(
      *app.get_subcommand("device"), chosen, "replace",
      "Let a new board continue the name, readings, settings and rules of a broken one",
      [given](const NodeArguments& args) {
        return given->undo ? undo_replacement(args, *given) : replace_board(args, *given);
      },
      Needs::gateway);
  replace.app->add_option("old", given->old_board, "Name or id of the broken device")->required();
  replace.app->add_option("new", given->new_board, "Name or id of the new board");
  replace.app->add_flag("--undo", given->undo, "Take back the last replacement of this device");
}

}  // namespace dunlin::cli
