#include "common/query/field_kinds.h"

#include "common/core/log/field_metadata.h"

namespace dunlin::query {

namespace {

const Metadata& metadata_in(const Snapshot& context) {
  static const Metadata kNoRows;
  return context.metadata != nullptr ? *context.metadata : kNoRows;
}

}  // namespace

FieldKinds::FieldKinds(const Snapshot& context, const ChosenFields& fields, FieldKind usual)
    : catalog_(*context.catalog), metadata_(metadata_in(context)), usual_(usual) {
  const auto found = catalog_.streams().find(fields.stream->declared);
  stream_ = found != catalog_.streams().end() ? &found->second : fields.stream;
  for (std::size_t i = 0; i < fields.columns.size(); ++i)
    names_.push_back(fields.column(i).declared);
}

const std::vector<Field>& FieldKinds::declared_by(const std::string& node) {
  static const std::vector<const Catalog::Shape*> kNoShapes;
  const auto sources = stream_->kind_sources.find(node);
  const auto [known, fresh] =
      declared_.try_emplace(sources == stream_->kind_sources.end() ? kNoShapes : sources->second);
  if (!fresh) return known->second;
  std::map<std::string_view, const Field*> counting;
  for (const Catalog::Shape* const shape : known->first) {
    for (const Field& field : shape->fields) {
      const Field*& best = counting[field.name];
      if (best == nullptr || (best->kind == FieldKind::unknown && field.kind != best->kind))
        best = &field;
    }
  }
  for (const std::string& name : names_) {
    const Field* const best = counting[name];
    known->second.push_back(best != nullptr ? *best : Field{.name = name, .kind = usual_});
  }
  return known->second;
}

FieldKind FieldKinds::kind_in(const std::string& device, const Tags& tags,
                              const Field& declared) const {
  return std::max(FieldKind::measurement,
                  metadata_.describe(stream_->declared, device, tags, declared).kind);
}

std::vector<FieldKind> FieldKinds::of(const Catalog::Log& log, const std::string& tags) {
  const Result<Tags> parsed = tags_from_json(tags);
  const Tags none;
  std::vector<FieldKind> kinds;
  for (const Field& field : declared_by(log.node))
    kinds.push_back(kind_in(log.name, parsed.ok() ? *parsed : none, field));
  return kinds;
}

std::set<FieldKind> FieldKinds::possible(const Selector& selector) {
  const auto allows = [](const std::vector<std::string>& listed, std::string_view name) {
    return listed.empty() || name.empty() ||
           std::find(listed.begin(), listed.end(), name) != listed.end();
  };
  std::vector<std::string> devices;
  for (const std::string& name : selector.names) devices.emplace_back(catalog_.present_name(name));
  if (stream_->kind_sources.empty()) {
    declared_by("");
  } else {
    for (const auto& [begin, end] : stream_->logs) {
      for (const Catalog::Log& log : std::span(catalog_.logs()).subspan(begin, end - begin)) {
        if (allows(selector.nodes, log.node) && allows(devices, log.name)) declared_by(log.node);
      }
    }
  }
  std::set<FieldKind> kinds;
  for (std::size_t i = 0; i < names_.size(); ++i) {
    for (const auto& [shapes, fields] : declared_) kinds.insert(kind_in("", {}, fields[i]));
    for (const auto* const row : metadata_.rows_of(stream_->declared, names_[i])) {
      const auto passes = [&](const TagCondition& test) {
        return allows(test.values, tag_value(row->first.tags, test.key));
      };
      if (!allows(devices, row->first.device) || !std::ranges::all_of(selector.where, passes))
        continue;
      if (row->second.kind || (row->second.unit && names_a_direction(names_[i])))
        kinds.insert(kind_in(row->first.device, row->first.tags, Field{names_[i]}));
    }
  }
  if (kinds.empty()) kinds.insert(FieldKind::measurement);
  return kinds;
}

Field declared_field(const Catalog& catalog, const Catalog::Stream& stream, const std::string& node,
                     const std::string& name) {
  Field declared{name};
  for (const Catalog::Log* const log : catalog.logs_of_device(node)) {
    for (const std::uint64_t id : Catalog::definitions_of(stream, *log)) {
      for (const Field& each : log->definitions->at(id)->fields) {
        if (each.name == name) merge_metadata(declared, each);
      }
    }
  }
  return declared;
}

}  // namespace dunlin::query
