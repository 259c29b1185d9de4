#pragma once

namespace dunlin::agent {

// Makes malloc save memory rather than time: one heap for all threads, and freed blocks go back to
// the system. Call it before starting threads that allocate.
void keep_heap_small();

// Unmaps the resident pages of code and constants. The kernel maps a page again when the program
// needs it. Startup-only code, such as the parsers of configuration and command line, stays out of
// memory. Also returns the free pages of the heap. Any thread may call it at any time.
void drop_startup_pages();

}  // namespace dunlin::agent
