#include "common/formats/json_lines.h"

namespace dunlin::formats {

void JsonLines::clear() {
  text_.clear();
  brackets_.clear();
  last_ = 0;
  whole_ = false;
}

// Returns false if `c` cannot continue the document. Checks only what is needed to notice that a
// new document began.
bool JsonLines::follow(char c) {
  const char within = brackets_.empty() ? 0 : brackets_.back();
  if (c == '{' || c == '[') {
    if (within == '{' && last_ != ':') return false;
    if (within == '[' && last_ != '[' && last_ != ',') return false;
    brackets_.push_back(c);
  }
  if (c == '}' || c == ']') {
    if (within != (c == '}' ? '{' : '[')) return false;
    brackets_.pop_back();
  }
  last_ = c;
  return true;
}

JsonLines::State JsonLines::add(std::string_view line) {
  if (whole_) clear();
  bool good = text_.size() + line.size() < kDocumentBytesMax;
  bool quoted = false;
  for (std::size_t i = 0; i < line.size() && good; ++i) {
    const char c = line[i];
    if (quoted && c == '\\') {
      ++i;
    } else if (c == '"') {
      quoted = !quoted;
      last_ = c;
    } else if (!quoted && c != ' ' && c != '\t') {
      good = follow(c);
    }
  }
  if (!good || quoted) {  // a string cannot span lines
    clear();
    return State::broken;
  }
  if (!text_.empty()) text_ += '\n';
  text_ += line;
  whole_ = brackets_.empty();
  return whole_ ? State::whole : State::open;
}

}  // namespace dunlin::formats
