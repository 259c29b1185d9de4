#include "common/fleet/report.h"

#include "common/base/text/utf8.h"

namespace dunlin::fleet {

const StreamSchema& report_schema() {
  static const StreamSchema schema{kReports,
                                   {{"kind", FieldType::text, ""},
                                    {"subject", FieldType::text, ""},
                                    {"state", FieldType::text, ""},
                                    {"detail", FieldType::text, ""},
                                    {"number", FieldType::int64, ""},
                                    {"data", FieldType::text, ""}}};
  return schema;
}

Rows report_row(const Report& report, std::int64_t time_us) {
  Rows rows(report_schema().fields.size());
  rows.begin_row(time_us);
  for (const std::string* text : {&report.kind, &report.subject, &report.state, &report.detail})
    rows.add_text(fitted_utf8(*text, kDetailBytesMax));
  rows.add_integer(report.number);
  rows.add_text(fitted_utf8(report.data, kDataBytesMax));
  return rows;
}

Report report_from(const std::vector<std::pair<std::string, SqlValue>>& fields) {
  Report report;
  for (const auto& [name, value] : fields) {
    const auto* const number = std::get_if<std::int64_t>(&value);
    if (number != nullptr && name == "number") report.number = *number;
    const auto* const text = std::get_if<std::string>(&value);
    if (text == nullptr) continue;
    if (name == "kind") report.kind = fitted_utf8(*text, kDetailBytesMax);
    if (name == "subject") report.subject = fitted_utf8(*text, kDetailBytesMax);
    if (name == "state") report.state = fitted_utf8(*text, kDetailBytesMax);
    if (name == "detail") report.detail = fitted_utf8(*text, kDetailBytesMax);
    if (name == "data") report.data = fitted_utf8(*text, kDataBytesMax);
  }
  return report;
}

}  // namespace dunlin::fleet
