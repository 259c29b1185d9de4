#include "cli/import/json_file.h"

#include <algorithm>
#include <map>
#include <nlohmann/json.hpp>

#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/core/log/limits.h"
#include "common/formats/json_lines.h"
#include "common/formats/json_reader.h"
#include "common/formats/text.h"

namespace dunlin::cli {

namespace {

using OrderedJson = nlohmann::ordered_json;
using formats::JsonLines;

constexpr std::size_t kSampleReadingsMax = 1000;

struct JsonList {
  OrderedJson* elements = nullptr;
  std::string path = {};
};

// Returns the longest list of objects that is not within another list.
JsonList longest_list_in(OrderedJson& json, const std::string& path = "") {
  if (json.is_array() && !json.empty() && json.front().is_object()) return {&json, path};
  JsonList longest;
  for (auto member = json.begin(); json.is_object() && member != json.end(); ++member) {
    JsonList list = longest_list_in(*member, (path.empty() ? "" : path + ".") + member.key());
    if (list.elements != nullptr &&
        (longest.elements == nullptr || list.elements->size() > longest.elements->size()))
      longest = std::move(list);
  }
  return longest;
}

class JsonTable {
 public:
  void add(const OrderedJson& reading) {
    if (!reading.is_object() || rows_.size() == kSampleReadingsMax) return;
    rows_.emplace_back();
    add_members(reading, "");
  }

  std::vector<std::string> csv() const {
    if (names_.empty()) return {};
    std::vector<std::string> lines(rows_.size() + 1);
    for (std::size_t i = 0; i < names_.size(); ++i) {
      lines[0] += double_quoted(names_[i]) + ",";
      for (std::size_t row = 0; row < rows_.size(); ++row)
        lines[row + 1] += (rows_[row].contains(i) ? double_quoted(rows_[row].at(i)) : "") + ",";
    }
    return lines;
  }

 private:
  void add_members(const OrderedJson& object, const std::string& prefix) {
    for (const auto& [key, value] : object.items()) {
      if (value.is_object()) add_members(value, prefix + key + ".");
      const std::string text = value.is_string()   ? value.get<std::string>()
                               : value.is_number() ? value.dump()
                                                   : "";
      auto name = std::ranges::find(names_, prefix + key);
      if (text.empty() || (name == names_.end() && names_.size() == kFieldsMax)) continue;
      if (name == names_.end()) name = names_.insert(name, prefix + key);
      rows_.back()[static_cast<std::size_t>(name - names_.begin())] = text;
    }
  }

  std::vector<std::string> names_;
  std::vector<std::map<std::size_t, std::string>> rows_;
};

}  // namespace

bool begins_like_senml(std::string_view start) {
  const std::size_t open = start.find('{'), close = start.find('}');
  if (start.find('[') > open || close == start.npos || close < open) return false;
  const OrderedJson first = parse_json<OrderedJson>(start.substr(open, close + 1 - open));
  constexpr std::string_view kLabels = " bn bt bu bv bs bver n u v vs vb vd s t ut ";
  return first.is_object() && (first.contains("bn") || first.contains("n")) &&
         std::ranges::all_of(first.items(), [&](const auto& each) {
           return kLabels.contains(" " + each.key() + " ");
         });
}

bool begins_with_large_json(std::string_view start) {
  if (start.size() < JsonLines::kDocumentBytesMax) return false;
  JsonLines lines;
  for (start = start.substr(0, JsonLines::kDocumentBytesMax - 1); start.contains('\n');) {
    std::string_view line = start.substr(0, start.find('\n'));
    start.remove_prefix(line.size() + 1);
    if (line.ends_with('\r')) line.remove_suffix(1);
    if (!line.empty() && lines.add(line) != JsonLines::State::open) return false;
  }
  return true;
}

Result<void> write_json_in_parts(InputFile& file, std::FILE* out) {
  std::string text;
  while (true) {
    DUNLIN_ASSIGN(const std::string_view more, file.peek());
    if (more.empty()) break;
    text += more;
    file.skip(more.size());
  }
  DUNLIN_TRY(file.decoded());
  OrderedJson document = parse_json<OrderedJson>(formats::repaired_json(text));
  const JsonList list = longest_list_in(document);
  if (list.elements == nullptr)
    return {Errc::malformed,
            "a document of over 256 KiB must be valid JSON with a list of objects, and the only "
            "one in its file"};
  for (OrderedJson& element : std::exchange(*list.elements, {})) {
    *list.elements = OrderedJson::array({std::move(element)});
    const std::string line = document.dump() + "\n";
    if (std::fwrite(line.data(), 1, line.size(), out) != line.size()) return temporary_file_error();
  }
  return std::fflush(out) == 0 ? Result<void>() : temporary_file_error();
}

std::vector<JsonSample> json_samples(const formats::FileRows& lines) {
  JsonLines joined;
  JsonTable documents, elements;
  std::string each;
  std::size_t count = 0;
  lines([&](std::string_view line) {
    if (formats::without_blanks(line).empty() || joined.add(line) != JsonLines::State::whole)
      return true;
    OrderedJson document = parse_json<OrderedJson>(formats::repaired_json(joined.document()));
    const JsonList list = longest_list_in(document);
    documents.add(document);
    if (list.elements != nullptr) {
      each = list.path;
      for (const OrderedJson& element : *list.elements) elements.add(element);
    }
    return ++count < kSampleReadingsMax;
  });
  std::vector<JsonSample> samples{{elements.csv(), each}, {documents.csv(), ""}};
  // Documents that differ are readings themselves. The parts of a large document do not differ.
  const std::vector<std::string>& rows = samples[1].rows;
  if (rows.size() > 2 && rows[1] != rows.back()) std::swap(samples[0], samples[1]);
  std::erase_if(samples, [](const JsonSample& sample) { return sample.rows.empty(); });
  return samples;
}

}  // namespace dunlin::cli
