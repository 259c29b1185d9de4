#include "common/inputs/trial/reading_text.h"

#include "common/base/text/utf8.h"
#include "common/inputs/cleaning/reading_filter.h"
#include "dunlin/bytes.h"

namespace dunlin::inputs {

std::string reading_text(const StreamSchema& schema, const Rows& rows, std::size_t row) {
  std::string tags, fields;
  for (std::size_t i = 0; i < rows.fields(); ++i) {
    const Field& field = schema.fields[i];
    const Cell& cell = rows.cell(row, i);
    if (cell.kind == Cell::Kind::missing) continue;
    const bool is_text = cell.kind == Cell::Kind::text;
    const std::string text =
        is_text ? std::string(rows.text(cell)) : spelling_of({field, cell, {}});
    if (field.type == FieldType::tag) {
      tags += (tags.empty() ? "{" : ", ") + field.name + "=" + text;
    } else {
      fields += "  " + field.name + "=" + (is_text ? '"' + text + '"' : text);
      if (!field.unit.empty() && field.unit != "1") fields += " " + field.unit;
    }
  }
  return schema.name + tags + (tags.empty() ? "" : "}") +
         (fields.empty() ? "  (no values)" : fields);
}

std::string shown_text(std::string_view bytes, std::size_t bytes_max) {
  const bool utf8 = is_utf8(bytes);
  std::string text;
  for (std::size_t at = 0; at < bytes.size() && text.size() <= bytes_max; ++at) {
    const auto byte = static_cast<unsigned char>(bytes[at]);
    // Terminals also obey the characters U+0080 to U+009F.
    const bool is_c1 = utf8 && byte == 0xc2 && static_cast<unsigned char>(bytes[at + 1]) < 0xa0;
    if (is_c1) ++at;
    if (byte < ' ' || byte == 0x7f || is_c1 || (!utf8 && byte > 0x7f)) {
      text += "\\x" + to_hex(as_bytes(bytes.substr(at, 1)));
    } else {
      text += bytes[at];
    }
  }
  return text.size() <= bytes_max ? text : fitted_utf8(text, bytes_max - 3) + "...";
}

}  // namespace dunlin::inputs
