#include "common/formats/line_protocol.h"

#include <algorithm>
#include <string>
#include <utility>

#include "common/base/text/text.h"
#include "common/core/log/points.h"
#include "common/formats/field_spec.h"
#include "common/formats/form.h"
#include "common/formats/text.h"

namespace dunlin::formats {

namespace {

// Overwrites the values that a reading has from an earlier line, so that their strings keep their
// memory.
class LineScanner {
 public:
  LineScanner(std::string_view line, std::uint8_t decimals, Reading& out)
      : line_(line), cursor_(line, decimals), out_(out) {}

  Result<void> run(TimeUnit precision, std::string_view database) {
    DUNLIN_TRY(series(database));
    if (!cursor_.skip_blanks()) return fail("the fields are missing");
    do {
      DUNLIN_TRY(field());
    } while (cursor_.take(','));
    out_.values.resize(values_);
    if (left_out_ == fields_) return *std::exchange(out_.complaint, std::nullopt);
    if (cursor_.done()) return {};
    if (!cursor_.skip_blanks())
      return fail("a space or the end of the line should follow the value");
    return cursor_.done() ? Result<void>() : timestamp(precision);
  }

  // See parse_series().
  bool run_on_head(std::string_view database) {
    const bool parsed = series(database).ok() && cursor_.done() && !may_be_form_;
    out_.values.resize(values_);
    return parsed;
  }

 private:
  using Name = LineCursor::Name;

  Result<void> series(std::string_view database) {
    out_.stream = name(Name::measurement);
    if (out_.stream.empty()) return bad_name("the measurement");
    may_be_form_ = out_.stream.contains('=');
    if (may_be_form_) DUNLIN_TRY(check_not_form(line_));
    database_ = database;
    if (!database.empty()) set_tag(add(kDatabaseTag), database);
    while (cursor_.take(',')) DUNLIN_TRY(tag());
    if (is_point_) return check_measurement(out_.stream);
    out_.stream = stream_name_from(out_.stream);
    return {};
  }

  Error fail(std::string_view what) const {
    return {Errc::malformed,
            "column " + std::to_string(cursor_.at() + 1) + ": " + std::string(what)};
  }

  std::string_view name(Name kind) {
    name_start_ = cursor_.at();
    return cursor_.name(kind);
  }
  // Says why name() has returned nothing.
  Error bad_name(const std::string& what) const {
    return fail(what + (cursor_.at() == name_start_ ? " is missing" : " is not UTF-8"));
  }

  // Adds a missing value as value_.
  NamedValue& add(std::string_view name) {
    if (values_ == out_.values.size()) out_.values.emplace_back();
    value_ = &out_.values[values_++];
    if (value_->field.name != name) value_->field.name = name;
    value_->field.type = FieldType::text;
    value_->field.unit.clear();
    value_->field.decimals = 0;
    value_->cell = Cell();
    value_->text.clear();
    return *value_;
  }
  // Parses "name=", and adds a value of this name.
  Result<void> key(const char* what, Name kind) {
    constexpr std::size_t kValuesMax = 10'000;  // each takes far more memory than its text
    if (values_ == kValuesMax) return fail("the line has too many tags and fields");
    const std::string_view text = name(kind);
    if (text.empty()) return bad_name(what);
    if (!cursor_.take('=')) return fail("an equals sign should follow the name " + excerpt(text));
    if (is_point_ && text == kNanosField) return fail("the name _ns is reserved");
    add(text);
    return {};
  }
  std::string quoted_key() const { return excerpt(value_->field.name); }

  Result<void> tag() {
    DUNLIN_TRY(key("the name of a tag", Name::tag));
    const std::string_view text = name(Name::tag);
    if (text.empty()) return bad_name("the value of the tag " + quoted_key());
    if (!database_.empty() && value_->field.name == kDatabaseTag && text != database_)
      return fail("the tag _db names another database than the request");
    if (!database_.empty() && value_->field.name == "_device")
      return fail("the tag _device is reserved for the name of the Dunlin device");
    if (!database_.empty() && value_->field.name == "_label")
      return fail("the tag _label is reserved for the labels of the Dunlin device");
    set_tag(*value_, text);
    return {};
  }
  void set_tag(NamedValue& tag, std::string_view text) {
    tag.field.type = FieldType::tag;
    tag.cell.kind = Cell::Kind::text;
    tag.text.append(text);
    is_point_ = is_point_ || tag.field.name == kDatabaseTag;
  }

  Result<void> field() {
    using enum LineCursor::Flaw;
    DUNLIN_TRY(key("the name of a field", Name::field));
    ++fields_;
    LineCursor::Value value;
    switch (cursor_.value(value)) {
      case none:
        value_->field.type = value.type;
        value_->field.decimals = value.decimals;
        value_->cell = value.cell;
        if (!value.text.empty()) value_->text = value.text;
        return {};
      case empty:
        return fail("the value of the field " + quoted_key() + " is missing");
      case open_quote:
        return Error{Errc::malformed,
                     fail("the quote of the field " + quoted_key() + " is not closed").context,
                     kOpenQuote};
      case bad_utf8:
        return fail("the text of " + quoted_key() + " is not UTF-8");
      case bad_integer:
        leave_out(excerpt(value.text) + " is not a signed 64-bit integer");
        break;
      case bad_word:
        if (is_point_ || !is_missing(value.text))
          leave_out(excerpt(value.text) + " is not a finite number, boolean or text in quotes");
        break;
    }
    cursor_.take(value.text);
    return {};
  }

  // Records why the value of the current field is invalid and stays missing. The line's other
  // fields are kept.
  void leave_out(const std::string& why) {
    ++left_out_;
    out_.complain(fail("the field " + quoted_key() + ": " + why));
  }

  Result<void> timestamp(TimeUnit precision) {
    const Result<LineCursor::Time> time = cursor_.time(precision);
    if (!time.ok()) return fail(time.error().context);
    out_.time_us = time->micros;
    if (is_point_ && time->nanos > 0) out_.add_integer(kNanosField, time->nanos);
    return {};
  }

  std::string_view line_, database_;
  LineCursor cursor_;
  Reading& out_;
  std::size_t name_start_ = 0;
  std::size_t values_ = 0, fields_ = 0, left_out_ = 0;
  NamedValue* value_ = nullptr;  // the tag or field that is being parsed
  bool is_point_ = false, may_be_form_ = false;
};

}  // namespace

Result<bool> parse_line(std::string_view line, TimeUnit precision, Reading& out,
                        std::uint8_t decimals, std::string_view database) {
  out.time_us.reset();
  out.reached.reset();
  out.complaint.reset();
  if (line.ends_with('\r')) line.remove_suffix(1);
  const std::size_t start = line.find_first_not_of(" \t");
  if (start == std::string_view::npos || line[start] == '#') return false;
  if (start > 0) {
    return Error{Errc::malformed, "column 1: a line must not start with a space"};
  }
  DUNLIN_TRY(LineScanner(line, decimals, out).run(precision, database));
  return true;
}

bool parse_series(std::string_view head, std::string_view database, Reading& out) {
  return !head.starts_with('#') && !head.starts_with('\t') &&
         LineScanner(head, 0, out).run_on_head(database);
}

void LineProtocolReader::feed(std::string_view piece, bool last) {
  // Complete the line that has begun first, so that the others need no copy.
  if (const std::size_t end = rest_.empty() ? piece.npos : piece.find('\n'); end != piece.npos) {
    read_lines(piece.substr(0, end + 1), false);
    piece.remove_prefix(end + 1);
  }
  read_lines(piece, last);
}

void LineProtocolReader::read_lines(std::string_view piece, bool last) {
  if (skipping_) {
    const std::size_t end = piece.find('\n');
    if (end == std::string_view::npos) return;
    piece.remove_prefix(end + 1);
    skipping_ = false;
  }
  std::string_view text = rest_.empty() ? piece : rest_.append(piece);
  while (const std::size_t size = text.empty() ? 0 : read(text, last)) text.remove_prefix(size);
  if (text.data() != rest_.data()) rest_ = std::string(text);
}

Result<bool> LineProtocolReader::parse(std::string_view line) {
  line.remove_prefix(std::min(line.find_first_not_of(" \t"), line.size()));
  return parse_line(line, precision_, reading_, kDecimals, database_);
}

std::size_t LineProtocolReader::read(std::string_view text, bool last) {
  constexpr std::size_t kLineBytesMax = 1 << 20;
  constexpr int kJoinsMax = 16;  // texts with line feeds in one reading; bounds the work
  const auto end_after = [text](std::size_t at) {
    return std::min(text.find('\n', at), text.size());
  };
  const auto may_grow = [&](std::size_t end) {
    return end == text.size() && !last && end <= kLineBytesMax;
  };
  std::size_t end = end_after(0);
  if (may_grow(end)) return 0;
  skipping_ = end == text.size() && !last;
  if (end <= kLineBytesMax && shortcut_(text.substr(0, end), {precision_, kDecimals, database_})) {
    ++line_;
    return std::min(end + 1, text.size());
  }
  Result<bool> parsed = end > kLineBytesMax ? Error{Errc::too_large, "the line has more than 1 MiB"}
                                            : parse(text.substr(0, end));
  // Join the following lines while a text is open. If that fails, only the first line is bad.
  std::size_t joined = end;
  Result<bool> whole = parsed;
  for (int n = 0; n < kJoinsMax && !whole.ok() && whole.error().reason == kOpenQuote; ++n) {
    const std::string_view near = text.substr(0, kLineBytesMax + 1);
    do {
      joined = std::min(near.find('"', joined + 1), near.size());
    } while (joined < near.size() && near[joined - 1] == '\\' && near[joined - 2] != '\\');
    joined = end_after(joined);
    if (may_grow(joined)) return 0;
    if (joined > kLineBytesMax) break;
    whole = parse(text.substr(0, joined));
  }
  const std::uint64_t line = line_++;
  if (!parsed.ok() && whole.ok()) {
    line_ += static_cast<std::uint64_t>(std::ranges::count(text.substr(0, joined), '\n'));
    parsed = whole;
    end = joined;
  }
  if (!parsed.ok()) take_(line, parsed.error());
  if (parsed.ok() && *parsed) take_(line, &reading_);
  return std::min(end + 1, text.size());
}

}  // namespace dunlin::formats
