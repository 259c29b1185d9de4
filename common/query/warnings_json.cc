#include "common/query/warnings_json.h"

#include <nlohmann/json.hpp>

namespace dunlin::query {

nlohmann::json coded_warnings_json(const std::vector<series::ReadSet::Note>& notes) {
  nlohmann::json all = nlohmann::json::array();
  for (const series::ReadSet::Note& note : notes) {
    all.push_back({{"code", to_string(note.code)}, {"text", note.text()}});
    if (note.advice.code.empty()) continue;
    all.back()["finding"] = note.finding;
    all.back()["advice"] = note.advice.code;
  }
  return all;
}

nlohmann::json warning_texts_json(const Warnings& warnings) {
  nlohmann::json all = nlohmann::json::array();
  for (const Warning& each : warnings) all.push_back(each.text);
  return all;
}

Warnings warnings_in(const nlohmann::json& object) {
  using enum Warning::Code;
  Warnings all;
  for (const char* const member : {"coded_warnings", "note", "warnings"}) {
    if (!object.contains(member)) continue;
    // A single text iterates as a list of one.
    for (const nlohmann::json& each : object[member]) {
      const nlohmann::json& text = each.contains("text") ? each["text"] : each;
      if (!text.is_string() || text == "") continue;
      all.push_back({.text = text.get<std::string>()});
      for (const Warning::Code code : {approximate, doubled, mixed, uncorrected}) {
        if (each.contains("code") && each["code"] == to_string(code)) all.back().code = code;
      }
    }
    break;
  }
  return all;
}

}  // namespace dunlin::query
