#include "cli/import/import_readings.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>
#include <set>

#include "cli/import/import_settings.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/formats/text.h"
#include "common/inputs/input.h"
#include "common/node/new_rows.h"
#include "common/query/output/format_table.h"

namespace dunlin::cli {

namespace {

using inputs::Input;

// What tells the rows of a file apart.
struct RowIdentity {
  std::int64_t time = 0;
  std::size_t hash = 0;  // of the stream, the tags, and of the nanoseconds of a point
  bool is_point = false;
  auto operator<=>(const RowIdentity&) const = default;
};

RowIdentity identity_of(const StreamSchema& schema, const Rows& rows, std::size_t row) {
  RowIdentity identity{rows.time(row), std::hash<std::string>()(schema.name)};
  for (std::size_t i = 0; i < schema.fields.size(); ++i) {
    const Field& field = schema.fields[i];
    const Cell& cell = rows.cell(row, i);
    if (field.name == kNanosField && cell.kind == Cell::Kind::integer)
      identity.hash += static_cast<std::size_t>(cell.integer);
    if (field.type != FieldType::tag || cell.text_size == 0) continue;
    identity.hash += std::hash<std::string>()(field.name + "=" + std::string(rows.text(cell)));
    if (field.name == kDatabaseTag) identity.is_point = true;
  }
  return identity;
}

// Counts the readings, and passes them to `store` if that is set.
class Counter final : public inputs::InputSink {
 public:
  explicit Counter(StoreNew store = {}) : store_(std::move(store)) {}
  ingest::Stamp now() override { return {utc_now(), false}; }
  Result<Home> home() override { return Home{.needs_times = true}; }
  Result<void> append(const StreamSchema& schema, Rows rows, bool) override {
    streams_.insert(schema.name);
    for (std::size_t row = 0; row < rows.size(); ++row) {
      first_us = std::min(first_us, rows.time(row));
      last_us = std::max(last_us, rows.time(row));
      for (std::size_t i = 0; i < schema.fields.size(); ++i) count(schema.fields[i], rows, row, i);
      if (!store_) identities.push_back(identity_of(schema, rows, row));
    }
    readings += rows.size();
    if (!store_) return {};
    // Split the rows into parts that are small enough for one request to a running agent.
    const std::size_t part_rows = std::min<std::size_t>(1000, 20'000 / (rows.fields() + 1));
    Rows part(rows.fields());
    for (std::size_t row = 0; row < rows.size(); ++row) {
      part.add_row(rows, row);
      if (part.size() < part_rows && row + 1 < rows.size()) continue;
      const std::vector<std::uint32_t> copies = count_copies(schema, part);
      DUNLIN_ASSIGN(const std::size_t fresh,
                    store_(schema, std::exchange(part, Rows(rows.fields())), copies));
      stored += fresh;
    }
    return {};
  }
  void report(const std::string& where, const Error& error, std::uint64_t number) override {
    if (problems == 0) first_problem = where + ": " + error.context;
    problems += number;
  }
  void waiting(std::optional<std::chrono::microseconds>) override {}

  void print(const ImportOptions& wanted) const {
    std::string streams = streams_.empty() ? wanted.keys.at("stream") : "";
    for (const std::string& name : streams_) streams += (streams.empty() ? "" : ", ") + name;
    std::printf("%s: %s for the stream%s %s", wanted.name.c_str(),
                count_of(readings, "reading").c_str(), streams_.size() > 1 ? "s" : "",
                streams.c_str());
    if (readings > 0) {
      std::printf(", from %s to %s", utc_text(first_us).c_str(), utc_text(last_us).c_str());
    }
    std::printf("\n");
    for (const std::string& name : order_) {
      const Seen& seen = fields_.at(name);
      std::printf("  %-24s %s, %s, %llu missing, such as %s %s\n", name.c_str(),
                  count_of(seen.numbers, "number").c_str(), count_of(seen.texts, "text").c_str(),
                  static_cast<unsigned long long>(readings - seen.numbers - seen.texts),
                  seen.example.c_str(), seen.unit.c_str());
    }
    if (readings > 0 && 3 * repeats() >= readings)
      std::puts(
          "  Many rows share their time. If a column tells sensors apart, name it with --tag.");
    if (problems > 0) {
      std::printf("  %s invalid. The first: %s\n",
                  count_of(problems, "row or value is", "rows or values are").c_str(),
                  first_problem.c_str());
    }
  }

  bool has_stream(const std::string& name) const { return streams_.contains(name); }

  // Returns how many rows, or only points, have the identity of an earlier one.
  std::uint64_t repeats(bool only_points = false) const {
    std::uint64_t count = 0;
    for (std::size_t i = 1; i < identities.size(); ++i) {
      if (identities[i] == identities[i - 1] && (identities[i].is_point || !only_points)) ++count;
    }
    return count;
  }

  std::vector<RowIdentity> identities;  // of all rows of the preview; sort them for repeats()
  std::uint64_t readings = 0, problems = 0;
  std::uint64_t stored = 0;  // readings that were not in the database yet
  std::string first_problem;
  // The sorted timestamps of all rows of the file. Set them before the import stores any row.
  std::vector<std::int64_t> times;
  std::int64_t first_us = INT64_MAX, last_us = INT64_MIN;

 private:
  struct Seen {
    std::uint64_t numbers = 0, texts = 0;
    std::string example, unit;
  };

  // Returns, for each row, how many identical rows came in earlier batches of the file. To save
  // memory, it remembers only rows whose timestamp occurs more than once in the file.
  std::vector<std::uint32_t> count_copies(const StreamSchema& schema, const Rows& rows) {
    std::vector<std::uint32_t> copies(rows.size());
    std::vector<std::uint32_t*> counts;
    for (std::size_t row = 0; row < rows.size(); ++row) {
      const auto [begin, end] = std::equal_range(times.begin(), times.end(), rows.time(row));
      if (end - begin < 2) continue;
      const std::size_t hash =
          node::hash_of_values(schema, rows, row) + std::hash<std::string>()(schema.name);
      counts.push_back(&copies_[{rows.time(row), hash}]);
      copies[row] = *counts.back();
    }
    for (std::uint32_t* const each : counts) ++*each;
    return copies;
  }

  void count(const Field& field, const Rows& rows, std::size_t row, std::size_t i) {
    const auto [found, added] = fields_.try_emplace(field.name);
    if (added) order_.push_back(field.name);
    Seen& seen = found->second;
    const Cell& cell = rows.cell(row, i);
    if (cell.kind == Cell::Kind::missing) return;
    const bool text = cell.kind == Cell::Kind::text;
    ++(text ? seen.texts : seen.numbers);
    if (!seen.example.empty()) return;
    seen.unit = field.type == FieldType::tag ? "(a tag)" : field.unit;
    if (text) seen.example = formats::excerpt(rows.text(cell));
    if (cell.kind == Cell::Kind::boolean) seen.example = cell.boolean ? "true" : "false";
    double value = cell.kind == Cell::Kind::real ? cell.real : static_cast<double>(cell.integer);
    if (cell.kind == Cell::Kind::integer) {
      for (int d = 0; d < field.decimals + cell.decimals; ++d) value /= 10;
    }
    if (!seen.example.empty()) return;
    char digits[40];
    std::snprintf(digits, sizeof digits, "%.10g", value);
    seen.example = digits;
  }

  const StoreNew store_;
  std::set<std::string> streams_;
  std::map<std::string, Seen> fields_;
  std::vector<std::string> order_;
  std::map<std::pair<std::int64_t, std::size_t>, std::uint32_t> copies_;
};

// Asks the user to confirm the import.
Result<bool> agrees(std::size_t further_files) {
  if (::isatty(STDIN_FILENO) == 0)
    return Error{Errc::invalid_argument,
                 "nothing was stored: cannot ask for confirmation without a terminal; use --yes"};
  const std::string more = ", and those of " + count_of(further_files, "further file");
  std::printf("Store these readings%s? [y/N] ", further_files > 0 ? more.c_str() : "");
  std::fflush(stdout);
  char answer[8] = "";
  return std::fgets(answer, sizeof answer, stdin) != nullptr && (answer[0] | 0x20) == 'y';
}

// Shows a preview of the file and asks the user whether to import it. Returns the sorted timestamps
// of its readings, or an empty list if nothing is to be imported.
Result<std::vector<std::int64_t>> preview(ImportOptions& wanted) {
  const std::vector<std::int64_t> nothing;
  DUNLIN_ASSIGN(const ImportSurvey found, complete_settings(wanted));
  if (found.is_empty_export) {
    std::printf("%s has no readings\n", wanted.name.c_str());
    return nothing;
  }
  for (const std::string& note : found.notes) std::puts(query::printable(note).c_str());
  DUNLIN_ASSIGN(const std::unique_ptr<Input> input, make_import_input(wanted));
  Counter understood;
  DUNLIN_TRY(input->run(understood, {}));
  std::ranges::sort(understood.identities);
  if (understood.has_stream("-"))
    return {Errc::invalid_argument, "name the stream for these readings with --stream"};
  understood.print(wanted);
  if (understood.repeats(true) > 0)
    return {Errc::invalid_argument,
            "nothing was stored, because points with the same time and tags would replace each "
            "other; name the columns that tell sensors apart with --tag"};
  if (understood.readings == 0 && understood.problems > 0)
    return {Errc::malformed,
            "nothing was stored, because no row is valid; check --time and --time-format"};
  if (!found.doubtful_number.empty())
    std::printf(
        "Numbers such as %s count as fractions. If the point separates thousands, add --decimal.\n",
        found.doubtful_number.c_str());
  if (!wanted.columns.empty()) std::puts("The import takes only the columns that --column names.");
  if (wanted.dry_run || understood.readings == 0) return nothing;
  if (!wanted.yes) {
    const Result<bool> answer = agrees(wanted.further_files);
    if (wanted.on_answer) wanted.on_answer(answer.ok() && *answer);
    DUNLIN_ASSIGN(const bool agreed, answer);
    if (!agreed) return nothing;
  }
  std::vector<std::int64_t> times;
  for (const RowIdentity& each : understood.identities) times.push_back(each.time);
  return times;
}

}  // namespace

Result<void> import_readings(ImportOptions options, const StoreNew& store) {
  if (options.name.empty()) options.name = options.file;
  std::filesystem::path path = options.name;
  if (path.extension() == ".gz" || path.extension() == ".zst") path.replace_extension();
  options.keys.try_emplace("stream", formats::stream_name_from(path.stem().string()));
  std::uint64_t readings = 0, sent = 0;
  Counter taken(
      [&](const StreamSchema& schema, Rows rows, const std::vector<std::uint32_t>& copies) {
        if (options.on_progress)
          options.on_progress(static_cast<double>(sent) / static_cast<double>(readings), sent);
        sent += rows.size();
        return store(schema, std::move(rows), copies);
      });
  DUNLIN_ASSIGN(taken.times, preview(options));
  readings = taken.times.size();
  if (readings == 0) return {};
  DUNLIN_ASSIGN(const std::unique_ptr<Input> input, make_import_input(options));
  const Result<void> done = input->run(taken, {});
  if (options.on_progress) options.on_progress(1, sent);
  const std::uint64_t uncertain = options.uncertain ? options.uncertain() : 0;
  const std::uint64_t before = readings - std::min(readings, taken.stored + uncertain);
  std::printf("%s stored, and %s already there\n",
              count_of(taken.stored, "reading was", "readings were").c_str(),
              count_of(done.ok() ? before : 0, "was", "were").c_str());
  if (!done.ok() || taken.problems == 0) return done;
  return {Errc::malformed, count_of(taken.problems, "row or value is", "rows or values are") +
                               " invalid. The first: " + taken.first_problem};
}

}  // namespace dunlin::cli
