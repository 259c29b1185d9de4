#pragma once

#include <cstddef>
#include <string>
#include <string_view>

namespace dunlin::formats {

// Joins a JSON document that a program prints on several lines. For one thread.
class JsonLines {
 public:
  static constexpr std::size_t kDocumentBytesMax = 256 * 1024;

  enum class State {
    whole,   // document() is complete
    open,    // the document continues on the next line
    broken,  // the line cannot continue the document, so the unfinished document is dropped
  };
  State add(std::string_view line);

  // Returns the lines collected so far. Once add() has returned State::whole, the next add()
  // replaces them with a new document.
  const std::string& document() const { return text_; }
  bool empty() const { return text_.empty(); }
  void clear();

 private:
  bool follow(char c);

  std::string text_;
  std::string brackets_;  // the brackets that are not closed yet
  char last_ = 0;         // the last character that is not blank and not in a string
  bool whole_ = false;
};

}  // namespace dunlin::formats
