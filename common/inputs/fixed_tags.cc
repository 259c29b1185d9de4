#include "common/inputs/fixed_tags.h"

#include <algorithm>

#include "common/formats/field_spec.h"

namespace dunlin::inputs {

namespace {

class TaggingSink final : public InputSink {
 public:
  TaggingSink(InputSink& sink, const Tags& tags) : sink_(sink), tags_(tags) {}

  Result<void> append(const StreamSchema& schema, Rows rows, bool since_boot) override {
    const StreamSchema wider = widened(schema);
    return sink_.append(wider, tagged(wider, rows), since_boot);
  }
  Result<void> append_new(const StreamSchema& schema, Rows rows) override {
    const StreamSchema wider = widened(schema);
    return sink_.append_new(wider, tagged(wider, rows));
  }

  Stamp now() override { return sink_.now(); }
  Result<SourcePosition> position(const std::string& source) override {
    return sink_.position(source);
  }
  Result<Home> home() override { return sink_.home(); }
  void report(const std::string& where, const Error& error, std::uint64_t times) override {
    sink_.report(where, error, times);
  }
  void recovered() override { sink_.recovered(); }
  void waiting(std::optional<std::chrono::microseconds> timeout) override {
    sink_.waiting(timeout);
  }

 private:
  // Appends the tags that the schema lacks.
  StreamSchema widened(StreamSchema schema) const {
    const auto find = [&](const std::string& name) {
      return std::ranges::find(schema.fields, name, &Field::name);
    };
    for (const auto& [key, value] : tags_) {
      const auto same = find(key);
      if (same != schema.fields.end() && same->type == FieldType::tag) continue;
      std::string free = key;
      for (int n = 1; find(free) != schema.fields.end(); ++n) free = key + "_" + std::to_string(n);
      if (same != schema.fields.end()) same->name = free;
      schema.fields.push_back({key, FieldType::tag});
    }
    return schema;
  }

  Rows tagged(const StreamSchema& wider, const Rows& rows) const {
    std::vector<std::string_view> fixed;
    for (const Field& field : wider.fields) fixed.push_back(tag_value(tags_, field.name));
    Rows out(fixed.size());
    out.reserve(rows.size());
    for (std::size_t row = 0; row < rows.size(); ++row) {
      out.begin_row(rows.time(row));
      for (std::size_t i = 0; i < fixed.size(); ++i) {
        const Cell own = i < rows.fields() ? rows.cell(row, i) : Cell();
        if (!fixed[i].empty() && own.text_size == 0) {
          out.add_text(fixed[i]);
        } else {
          out.add_cell(rows, own);
        }
      }
      if (!rows.source().empty()) out.reached(rows.source(), rows.reached(row));
    }
    return out;
  }

  InputSink& sink_;
  const Tags& tags_;
};

class TaggedInput final : public Input {
 public:
  TaggedInput(std::unique_ptr<Input> input, Tags tags)
      : input_(std::move(input)), tags_(std::move(tags)) {}

  Result<void> run(InputSink& sink, std::stop_token stop) override {
    TaggingSink tagging(sink, tags_);
    return input_->run(tagging, std::move(stop));
  }

 private:
  const std::unique_ptr<Input> input_;
  const Tags tags_;
};

}  // namespace

Tags fixed_tags_key(config::Table& table) {
  constexpr std::size_t kValueBytesMax = 1024;
  config::Table fixed = table.table("fixed_tags");
  Tags tags = fixed.text_pairs();
  for (const auto& [key, value] : tags) {
    if (const Result<void> valid = check_field_name(key); !valid.ok())
      fixed.add_error(key, valid.error().context);
    if (value.empty() || value.size() > kValueBytesMax)
      fixed.add_error(key, "should have 1 to 1024 bytes");
  }
  std::ranges::sort(tags);
  return tags;
}

std::unique_ptr<Input> with_fixed_tags(std::unique_ptr<Input> input, Tags tags) {
  if (tags.empty()) return input;
  return std::make_unique<TaggedInput>(std::move(input), std::move(tags));
}

}  // namespace dunlin::inputs
