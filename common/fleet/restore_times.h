#pragma once

namespace dunlin::fleet {

// A file in the data directory of a gateway. `dunlin server backup` writes its time into the copy,
// and `dunlin server restore` adds its own. Each is a line with microseconds since 1970.
inline constexpr char kRestoreTimesFile[] = "restore.times";

}  // namespace dunlin::fleet
