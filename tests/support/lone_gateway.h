#pragma once

#include "tests/support/fleet.h"

namespace dunlin::test {

// Returns the options of a gateway without a broker, whose input takes the lines of Member::say().
inline Member::Options lone_gateway(const TempDir& folder, const std::string& more = "") {
  return {.name = "home",
          .gateway = true,
          .more = "[[input]]\ntype = 'line_protocol'\nprecision = 'us'\nsocket = '" +
                  folder.file("home.sock") + "'\n" + more};
}

}  // namespace dunlin::test
