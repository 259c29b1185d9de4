#include "common/security/board.h"

#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <cctype>
#include <cstdio>
#include <cstdlib>
#include <set>
#include <utility>

#include "common/base/data_files.h"
#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"
#include "common/base/sha256.h"
#include "common/security/keys.h"
#include "common/security/private_file.h"

namespace dunlin::security {

namespace {

constexpr char kPublishedSerial[] = "/run/dunlin-board-serial";
constexpr std::size_t kFormersMax = 8;  // their certificates must fit into a bundle

std::string text_or_nothing(const std::string& path) {
  Result<std::string> text = read_small_file(path);
  return text.ok() ? *std::move(text) : std::string();
}

// Keeps only letters and digits, because a new firmware may format the number differently.
std::string plain_serial(std::string_view text) {
  std::string out;
  for (const char c : text.substr(0, 60)) {
    const auto byte = static_cast<unsigned char>(c);
    if (byte < 128 && std::isalnum(byte) != 0) out += static_cast<char>(std::tolower(byte));
  }
  return out;
}

// Makers leave texts such as "To be filled by O.E.M.", "00000000" or "0123456789".
bool is_placeholder(const std::string& serial) {
  const auto has = [&](const char* part) { return serial.find(part) != serial.npos; };
  return serial.size() < 5 || serial.find_first_of("0123456789") == serial.npos ||
         std::set(serial.begin(), serial.end()).size() < 3 || has("1234567") || has("serial") ||
         has("default") || has("oem");
}

// An image publishes a MAC address for a board without a serial number. It can only prove that the
// board is the same, because a network adapter may be replaced.
bool is_mac_address(const std::string& serial) {
  return serial.starts_with("mac:");
}

// Numbers of different sources prove nothing, because a source may be unreadable at times.
bool serials_differ(const std::string& a, const std::string& b) {
  return a != b && !is_mac_address(a) && a.substr(0, a.find(':')) == b.substr(0, b.find(':'));
}

std::string on_one_line(std::string text) {
  std::ranges::replace(text, '\n', ' ');
  return text;
}

std::vector<std::pair<std::string, std::string*>> board_fields(Board& board) {
  std::vector<std::pair<std::string, std::string*>> fields{{"board-folder: ", &board.folder}};
  for (Board::Use* const use : {&board.own, &board.original}) {
    const std::string prefix = use == &board.own ? "board-" : "board-original-";
    fields.insert(fields.end(), {{prefix + "node: ", &use->node},
                                 {prefix + "serial: ", &use->serial},
                                 {prefix + "configured-name: ", &use->configured_name},
                                 {prefix + "name: ", &use->name},
                                 {prefix + "suffix: ", &use->suffix}});
  }
  return fields;
}

std::string board_text(Board board) {
  std::string text;
  for (const auto& [key, value] : board_fields(board)) {
    if (!value->empty()) text += key + *value + "\n";
  }
  for (const Board::Former& each : board.formers) {
    text += "board-former: " + each.node.to_string() + " " + each.key_hash + " " +
            to_hex(each.certificate) + "\n";
  }
  return text;
}

// Removes the text up to the next separator from `rest`, and returns it.
std::string_view take_until(char separator, std::string_view& rest) {
  const std::string_view part = rest.substr(0, rest.find(separator));
  rest.remove_prefix(std::min(rest.size(), part.size() + 1));
  return part;
}

Board parse_board(std::string_view text) {
  Board board;
  const auto fields = board_fields(board);
  while (!text.empty()) {
    std::string_view row = take_until('\n', text);
    if (row.ends_with('\r')) row.remove_suffix(1);
    for (const auto& [key, value] : fields) {
      if (row.starts_with(key)) *value = row.substr(key.size());
    }
    if (take_until(' ', row) != "board-former:") continue;
    const Result<NodeId> node = NodeId::from_string(take_until(' ', row));
    const std::string key_hash(take_until(' ', row));
    const Result<Bytes> certificate = from_hex(row);
    if (node.ok() && certificate.ok()) board.formers.push_back({*node, key_hash, *certificate});
  }
  return board;
}

std::string board_file(const std::string& data_dir) {
  return data_dir + "/board";
}
std::string next_key_file(const std::string& data_dir) {
  return data_dir + "/next.key";
}

std::string inode_text(const std::string& path) {
  struct stat status{};
  return ::stat(path.c_str(), &status) == 0 ? std::to_string(status.st_ino) : "";
}

std::optional<Certificate> stored_certificate(const std::string& data_dir) {
  Result<Certificate> read = Certificate::from_pem(text_or_nothing(certificate_file(data_dir)));
  if (!read.ok() || !read->member()) return std::nullopt;
  return *std::move(read);
}

// Returns the id of the node whose key is in the file, or "".
std::string node_of_key_file(const std::string& path) {
  const std::string pem = text_or_nothing(path);
  if (pem.empty()) return "";
  const auto key = NodeKey::from_pem(pem);
  return key.ok() ? (*key)->node().to_string() : "";
}

bool has_other_name(const Board::Use& use, const BoardStart& start) {
  const std::string name = on_one_line(start.configured_name.value_or(""));
  return !name.empty() && name != use.configured_name && name != use.name + use.suffix;
}

bool has_same_serial(const Board::Use& use, const BoardStart& start) {
  return !start.serial.empty() && start.serial == use.serial;
}

bool is_copied(const std::string& data_dir, const Board& board, const BoardStart& start) {
  const std::optional<Certificate> certificate = stored_certificate(data_dir);
  BoardStart present = start;
  if (certificate && certificate->member()->name == start.configured_name)
    present.configured_name.reset();
  return !board.own.node.empty() &&
         is_copy(board.own, present, board.folder == inode_text(data_dir));
}

// Returns whether the card is in the original's board again, or a change of its name was undone.
// A copy that may have connected cannot go back: it would take the original's later entries as its
// own.
bool is_back(const std::string& data_dir, const Board& board, const BoardStart& start) {
  const Board::Use& original = board.original;
  if (!board.waits || has_other_name(original, start)) return false;
  const bool back = serials_differ(board.own.serial, original.serial)
                        ? has_same_serial(original, start)
                        : !serials_differ(original.serial, start.serial) &&
                              start.configured_name == original.configured_name &&
                              start.configured_name != board.own.configured_name;
  return back && node_of_key_file(original_key_file(data_dir)) == original.node;
}

void note_start(const BoardStart& start, Board::Use& use) {
  // A key keeps its first MAC address, so that a new name still separates an unnoticed copy.
  if (use.serial.empty() || (!start.serial.empty() && !is_mac_address(start.serial)))
    use.serial = start.serial;
  if (start.configured_name) use.configured_name = on_one_line(*start.configured_name);
  if (!start.name || on_one_line(*start.name) == use.name) return;
  use.name = on_one_line(*start.name);
  use.suffix.clear();
}

// The file `board` commits a change of the key. This completes such a change, or discards it.
Result<void> finish_key_change(const std::string& data_dir, const Board& board) {
  const std::string next = next_key_file(data_dir), node = node_of_key_file(next);
  if (node.empty()) return {};
  const int failed = node == board.own.node ? std::rename(next.c_str(), key_file(data_dir).c_str())
                                            : ::unlink(next.c_str());
  if (failed != 0) return os_error(next);
  return sync_folder(data_dir);
}

std::string left_key_file(const std::string& data_dir, const NodeId& node) {
  return data_dir + "/left-" + node.to_string() + ".key";
}

// Returns the key with which the card has waited in this board before, or "". No other board may
// use that key, because the card may have been copied while it waited.
std::string key_left_here(const std::string& data_dir, const Board& board,
                          const BoardStart& start) {
  if (!serials_differ(board.own.serial, start.serial)) return "";
  std::string pem;
  for (const Board::Former& each : board.formers) {
    const std::string text = text_or_nothing(left_key_file(data_dir, each.node));
    std::string_view rest = text;
    if (take_until('\n', rest) == start.serial) pem = rest;
  }
  return NodeKey::from_pem(pem).ok() ? pem : "";
}

// Gives the directory the original's key if it is `back`, and else one for this board.
Result<void> change_key(const std::string& data_dir, const BoardStart& start, bool back,
                        Board& board) {
  const FileDescriptor running(::open((data_dir + "/lock").c_str(), O_RDWR | O_CLOEXEC));
  if (running.get() >= 0 && ::flock(running.get(), LOCK_EX | LOCK_NB) != 0)
    return {Errc::exists, "another process has the database open: " + data_dir + "/lock"};
  DUNLIN_ASSIGN(const std::string old_pem, read_private_file(key_file(data_dir)));
  DUNLIN_ASSIGN(const NodeId old_node, NodeId::from_string(board.own.node));
  const std::optional<Certificate> certificate = stored_certificate(data_dir);
  const std::string left = key_left_here(data_dir, board, start);
  DUNLIN_ASSIGN(const auto key,
                back            ? NodeKey::from_pem(text_or_nothing(original_key_file(data_dir)))
                : start.bundle  ? NodeKey::from_pem(start.bundle->key_pem)
                : !left.empty() ? NodeKey::from_pem(left)
                                : NodeKey::generate());
  std::erase_if(board.formers, [&](const auto& each) { return each.node == key->node(); });
  if (board.formers.size() >= kFormersMax) {
    const auto uncertified = std::ranges::find(board.formers, Bytes(), &Board::Former::certificate);
    if (uncertified != board.formers.end())
      ::unlink(left_key_file(data_dir, uncertified->node).c_str());
    board.formers.erase(uncertified == board.formers.end() ? board.formers.begin() : uncertified);
  }
  board.formers.push_back({old_node, to_hex(sha256(as_bytes(old_pem))),
                           certificate && !board.waits ? certificate->der() : Bytes()});
  if (board.waits || !left.empty()) {
    // The changes of a key without a certificate count only while it is in use.
    for (const char* const end : {"-wal", "-shm", ""})
      ::unlink((tables_file_in(data_dir) + end).c_str());
  }
  if (board.waits) {
    DUNLIN_TRY(
        write_private_file(left_key_file(data_dir, old_node), board.own.serial + "\n" + old_pem));
  } else if (!back) {
    DUNLIN_TRY(write_private_file(original_key_file(data_dir), old_pem));
    board.original = board.own;
  }
  if (back) {
    board.own = std::exchange(board.original, {});
  } else {
    board.own.node = key->node().to_string();
    if (is_mac_address(start.serial)) board.own.serial = start.serial;
    board.own.suffix = "-" + to_hex(sha256(as_bytes(start.serial))).substr(0, 4);
  }
  note_start(start, board.own);
  board.waits = certificate && !back;
  DUNLIN_ASSIGN(const std::string pem, key->to_pem());
  DUNLIN_TRY(write_private_file(next_key_file(data_dir), pem));
  // These files say what the former node has reported, and which of its alerts fire.
  for (const char* const name : {"/configuration", "/alert_states"})
    ::unlink((data_dir + name).c_str());
  DUNLIN_TRY(write_private_file(board_file(data_dir), board_text(board)));
  return finish_key_change(data_dir, board);
}

}  // namespace

std::string board_serial(const std::string& root) {
  if (const char* const given = std::getenv("DUNLIN_BOARD_SERIAL"))
    return *given == 0 ? "" : "set:" + on_one_line(given);
  // A container may move to another host together with its volume.
  for (const char* const mark : {"/.dockerenv", "/run/.containerenv"}) {
    if (::access((root + mark).c_str(), F_OK) == 0) return "";
  }
  if (!environment_variable("KUBERNETES_SERVICE_HOST").empty()) return "";
  // A virtual machine has no board_serial. Its product_serial may change when it migrates.
  for (const auto& [source, path] :
       {std::pair("dt:", "/sys/firmware/devicetree/base/serial-number"),
        std::pair("dmi:", "/sys/class/dmi/id/board_serial")}) {
    std::string serial = plain_serial(text_or_nothing(root + path));
    serial.erase(0, serial.find_first_not_of('0'));
    if (!is_placeholder(serial)) return source + serial;
  }
  return on_one_line(text_or_nothing(root + kPublishedSerial));
}

void publish_board_serial(const std::string& root) {
  const std::string serial = board_serial(root), path = root + kPublishedSerial;
  if (!serial.starts_with("dmi:") || text_or_nothing(path) == serial) return;
  if (write_private_file(path, serial).ok()) ::chmod(path.c_str(), 0644);
}

bool Board::had(const NodeId& node) const {
  return std::ranges::count(formers, node, &Former::node) > 0;
}

Board read_board(const std::string& data_dir) {
  Board board = parse_board(text_or_nothing(board_file(data_dir)));
  if (board.original.node.empty()) return board;
  const std::optional<Certificate> certificate = stored_certificate(data_dir);
  board.waits = certificate && certificate->node().to_string() == board.original.node;
  return board;
}

bool is_copy(const Board::Use& last, const BoardStart& start, bool same_folder) {
  return serials_differ(last.serial, start.serial) ||
         (has_other_name(last, start) && !(has_same_serial(last, start) && same_folder));
}

bool is_unapproved_copy(const std::string& data_dir, const BoardStart& start) {
  const Board board = read_board(data_dir);
  return board.waits || is_copied(data_dir, board, start);
}

Result<Board> recognise_copy(const std::string& data_dir, const BoardStart& start) {
  // `dunlin join` and the agent may start at the same time.
  const FileDescriptor folder(::open(data_dir.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (folder.get() < 0) return Board();
  (void)::flock(folder.get(), LOCK_EX);
  const std::optional<Certificate> certificate = stored_certificate(data_dir);
  const std::string role = certificate ? certificate->member()->role : "agent";
  Board board = read_board(data_dir);
  if ((role != "agent" && role != kMirrorRole) || (board.own.node.empty() && !start.name))
    return Board();
  const std::string stored = board_text(board);
  DUNLIN_TRY(finish_key_change(data_dir, board));
  DUNLIN_ASSIGN(const auto key, NodeKey::load_or_create(key_file(data_dir)));
  if (board.own.node != key->node().to_string()) {  // a first start, or a person changed the key
    board.own = board.original = {};
    board.waits = false;
    std::erase_if(board.formers, [&](const auto& each) { return each.node == key->node(); });
  }
  if (certificate && !board.waits) {
    if (!board.original.node.empty()) {  // the copy was admitted
      ::unlink(left_key_file(data_dir, key->node()).c_str());
      for (const Board::Former& each : board.formers)
        ::unlink(left_key_file(data_dir, each.node).c_str());
    }
    board.original = {};
    board.own.suffix.clear();
  }
  BoardStart next = start;
  if (next.bundle != nullptr) {
    const NodeId node = next.bundle->membership.certificate.node();
    if (node == key->node() || board.had(node)) next.bundle = nullptr;
  }
  const bool back = next.bundle == nullptr && is_back(data_dir, board, next);
  const bool copied = is_copied(data_dir, board, next) || (board.waits && next.bundle != nullptr);
  board.own.node = key->node().to_string();
  board.folder = inode_text(data_dir);
  if (back || copied) {
    DUNLIN_TRY(change_key(data_dir, next, back, board));
  } else {
    note_start(next, board.own);
    // A full disk must not stop the agent. The next start tries again.
    if (board_text(board) != stored)
      (void)write_private_file(board_file(data_dir), board_text(board));
  }
  if (board.original.node.empty()) {
    ::unlink(original_key_file(data_dir).c_str());
    ::unlink(waiting_file(data_dir).c_str());
  }
  return board;
}

bool has_board(const std::string& bundle_file) {
  return !parse_board(text_or_nothing(bundle_file)).own.node.empty();
}

Result<void> restore_board(const std::string& data_dir, const std::string& bundle_file) {
  const Board board = parse_board(text_or_nothing(bundle_file));
  if (board.own.node.empty() || ::access(board_file(data_dir).c_str(), F_OK) == 0) return {};
  return write_private_file(board_file(data_dir), board_text(board));
}

std::string original_key_file(const std::string& data_dir) {
  return data_dir + "/original.key";
}
std::string waiting_file(const std::string& data_dir) {
  return data_dir + "/waiting";
}

}  // namespace dunlin::security
