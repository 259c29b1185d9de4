#pragma once

#include "dunlin/result.h"

// An assertion that stays enabled in release builds: prints a message and aborts. Never use it to
// validate external input; return an Error instead.
#define DUNLIN_CHECK(condition)                                                     \
  do {                                                                              \
    if (!(condition)) ::dunlin::detail::fail_check(__FILE__, __LINE__, #condition); \
  } while (false)
