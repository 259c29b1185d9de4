#include "common/series/read_set.h"

namespace dunlin::query {

namespace {

constexpr std::size_t kExamplesMax = 5;

std::string listed_examples(const std::set<std::string>& examples) {
  std::string text;
  std::size_t count = 0;
  for (const std::string& each : examples) {
    if (count++ == kExamplesMax) return text + ", and more";
    text += (text.empty() ? "" : ", ") + each;
  }
  return text;
}

}  // namespace

bool ReadSet::has_room(std::string_view sentence) const {
  const auto known = examples_.find(sentence);
  return known == examples_.end() || known->second.size() <= kExamplesMax;
}

void ReadSet::warn(const std::string& sentence, std::string example) {
  if (has_room(sentence)) examples_[sentence].insert(std::move(example));
}

void ReadSet::add_unit(const std::string& field, const std::string& unit) {
  std::set<std::string>& known = units_[field];
  if (!unit.empty() && known.size() <= kExamplesMax) known.insert(unit);
}

std::vector<std::string> ReadSet::warnings() const {
  std::vector<std::string> all;
  if (!withheld.empty()) all.push_back(withheld.note());
  if (expired) {
    all.emplace_back(
        "Retention has deleted older readings, so the answer may lack some. Buckets of whole hours "
        "reach further back.");
  }
  std::set<std::string> mixed;
  for (const auto& [field, units] : units_) {
    if (units.size() > 1) mixed.insert(field + " (" + listed_examples(units) + ")");
  }
  if (!mixed.empty()) {
    all.push_back("The answer mixes values of different units, without converting them: " +
                  listed_examples(mixed) + ". Select the times or devices of one unit.");
  }
  for (const auto& [sentence, examples] : examples_)
    all.push_back(sentence + " " + listed_examples(examples) + ".");
  return all;
}

}  // namespace dunlin::query
