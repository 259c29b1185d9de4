#pragma once

#include <optional>
#include <string>
#include <vector>

#include "common/security/bundle.h"

// Recognises a copy of an agent's data directory, and gives it a key of its own. See "Copies" in
// docs/internals/replication.md.
namespace dunlin::security {

// Returns the serial number of this board as SOURCE:NUMBER, or "" if it has no reliable one.
// DUNLIN_BOARD_SERIAL overrides it. `root` goes before each path.
std::string board_serial(const std::string& root = "");
// Stores the serial number in /run, because only root can read that of a PC. Ignores errors.
void publish_board_serial(const std::string& root = "");

// The file `board` of a data directory.
struct Board {
  // Where and under which name a key was last used. Unknown texts are empty.
  struct Use {
    std::string node, serial;
    std::string configured_name;
    std::string name;    // the name in force, which may be a default; without `suffix`
    std::string suffix;  // tells a copy from its original in a fleet without an authority
  };
  // An earlier key of the directory.
  struct Former {
    NodeId node;
    std::string key_hash;  // SHA-256 of the key's file in hex, for the scripts of an image
    Bytes certificate;     // DER; empty if the key had none
  };
  Use own;
  Use original;                 // describes original.key, while that file is kept
  std::string folder;           // the directory's inode
  std::vector<Former> formers;  // the latest comes last
  bool waits = false;           // node.key is new, and node.crt is still the original's

  bool had(const NodeId& node) const;
};

// Returns an empty Board if the file is missing or unreadable.
Board read_board(const std::string& data_dir);

// The circumstances of a start. A caller leaves out the names that it does not know.
struct BoardStart {
  std::string serial = board_serial();
  std::optional<std::string> configured_name = {};  // "": the configuration has none
  std::optional<std::string> name = {};             // without it, a first start is not recorded
  const Bundle* bundle = nullptr;  // a copy takes this key instead of waiting for approval
};

// Returns whether a start shows another machine than the key's last use. Reads no file.
bool is_copy(const Board::Use& last, const BoardStart& start, bool same_folder);
// Returns whether the directory waits for approval, or is a copy that has yet to get its key.
bool is_unapproved_copy(const std::string& data_dir, const BoardStart& start);

// Records the start, and replaces the key of a copy. Deletes the original's key once the copy has
// a certificate. Call it before using the key, and before locking the directory. A power cut leaves
// the old or the new state. Leaves gateways and operators alone. Errors: those of the files, and
// `exists` if a running node uses the key that must be replaced.
Result<Board> recognise_copy(const std::string& data_dir, const BoardStart& start);

// Returns whether a bundle has the lines of the file `board`, as that on a boot partition has.
bool has_board(const std::string& bundle_file);
// Writes these lines to a directory that lacks the file.
Result<void> restore_board(const std::string& data_dir, const std::string& bundle_file);

std::string original_key_file(const std::string& data_dir);
// This file has one line that says why a copy waits.
std::string waiting_file(const std::string& data_dir);

}  // namespace dunlin::security
