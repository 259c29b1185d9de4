#pragma once

namespace dunlin {

// The build generates the definitions, so that a new commit recompiles only one small file.
extern const char* const kVersion;   // such as "1.2.3"
extern const char* const kRevision;  // the abbreviated commit hash, or "unknown"

}  // namespace dunlin
