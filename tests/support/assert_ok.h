#pragma once

#include <gtest/gtest.h>

// Asserts that a Result is ok, and shows its error otherwise.
#define DUNLIN_ASSERT_OK(expression)                          \
  do {                                                        \
    const auto asserted = (expression);                       \
    ASSERT_TRUE(asserted.ok()) << asserted.error().message(); \
  } while (false)
