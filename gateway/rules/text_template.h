#pragma once

#include <nlohmann/json_fwd.hpp>
#include <string>
#include <vector>

#include "dunlin/result.h"

namespace dunlin::gateway {

// A text with placeholders in a small part of Mustache's syntax (docs/internals/rules.md,
// "Templates"). Immutable and thread-safe.
class TextTemplate {
 public:
  // How inserted values are escaped. No value can add a line, or leave a string of JSON.
  enum class Escape { line, json, url };

  // Returns `invalid_argument` with advice, also for a name that is not one of `names`. Any name
  // may follow "tags.".
  static Result<TextTemplate> parse(std::string_view text, const std::vector<std::string>& names);

  // `facts` is an object. Inside a section of an array, the members of each item hide it.
  std::string render(const nlohmann::json& facts, Escape escape) const;
  // Returns whether a placeholder inserts the fact of this name.
  bool inserts(std::string_view name) const;

 private:
  struct Part {
    enum class Kind { text, value, chat_value, section, inverted_section };
    Kind kind;
    std::string text;     // the literal text, or the name
    std::size_t end = 0;  // the index of the first part after a section
  };
  void render(std::size_t begin, std::size_t end, const nlohmann::json& facts,
              const nlohmann::json& item, Escape escape, std::string& out) const;

  std::vector<Part> parts_;
};

}  // namespace dunlin::gateway
