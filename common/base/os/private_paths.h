#pragma once

#include <sys/types.h>

#include <string>

#include "dunlin/result.h"

// Keeps other users of the machine out of our files and folders, whatever the umask is.
namespace dunlin {

// Creates a folder and its missing parents with the mode 0700. Leaves existing folders as they
// are. Returns `io` on failure.
Result<void> make_private_folder(const std::string& path);
// Like make_private_folder(), but lets the group `dunlin` pass through the new folders to a node's
// socket, if this user may give files to that group.
Result<void> make_socket_folder(const std::string& path);

// Creates an empty file with the mode 0600 unless the path exists, for code that cannot choose a
// mode. That code reports any failure. Opens no descriptor, whose close would end SQLite's locks.
void reserve_private_file(const std::string& path);

// Takes all rights from the group and from others, except the bits of `kept`. Changes only regular
// files and folders, and follows no link. Does nothing on a file system without modes, such as FAT.
void close_to_others(const std::string& path, mode_t kept = 0);

// Closes the files and folders that an older release has left open in a data directory. The
// directory itself and unknown files may be the user's, so they keep their modes.
void close_data_files(const std::string& data_dir);

}  // namespace dunlin
