#pragma once

// The precompiled header of the test programs (tests/CMakeLists.txt). No source includes it.

#include <gmock/gmock.h>
#include <gtest/gtest.h>

#include <random>
#include <regex>

#include "cmake/precompiled/features.h"
