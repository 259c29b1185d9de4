#pragma once

#include "dunlin/sql.h"

namespace dunlin::test {

// Returns each warning as the command line shows it: "TEXT [CODE]".
inline std::vector<std::string> texts_of(const Warnings& warnings) {
  std::vector<std::string> texts;
  for (const auto& [code, text] : warnings) texts.push_back(text + " [" + to_string(code) + "]");
  return texts;
}

}  // namespace dunlin::test
