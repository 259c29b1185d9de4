#include "cli/import/import_readings.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <fstream>
#include <map>
#include <memory>
#include <optional>

#include "cli/import/time_column.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/log/points.h"
#include "common/formats/csv_layout.h"
#include "common/formats/text.h"
#include "common/inputs/input.h"
#include "common/node/new_rows.h"

namespace dunlin::cli {

namespace {

using inputs::Input;

std::string toml_text(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  return out + '"';
}

Result<std::unique_ptr<Input>> make_input(const ImportOptions& wanted) {
  std::string toml = "type = 'csv'\nfile = " + toml_text(wanted.file) + "\n";
  for (const auto& [key, value] : wanted.keys)
    toml += key + " = " + (key == "header" || key == "skip_rows" ? value : toml_text(value)) + "\n";
  std::string tags, fixed_tags;
  for (const std::string& tag : wanted.tags) {
    const std::size_t cut = tag.find('=');
    if (cut == tag.npos) {
      tags += toml_text(tag) + ",";
    } else {
      fixed_tags += toml_text(tag.substr(0, cut)) + " = " + toml_text(tag.substr(cut + 1)) + "\n";
    }
  }
  toml += "tags = [" + tags + "]\n[fixed_tags]\n" + fixed_tags + "[columns]\n";
  for (const std::string& column : wanted.columns) {
    const std::size_t cut = std::min(column.find('='), column.size());
    toml += toml_text(column.substr(0, cut)) + " = " +
            toml_text(column.substr(std::min(cut + 1, column.size()))) + "\n";
  }
  DUNLIN_ASSIGN(config::Document document, config::Document::parse(toml, "options", {}));
  Result<std::unique_ptr<Input>> input = inputs::make_input(document.root());
  const std::vector<std::string> errors = document.errors();
  if (errors.empty()) return input;
  return Error{Errc::invalid_argument, errors.front()};
}

// What tells the rows of a file apart.
struct RowIdentity {
  std::int64_t time = 0;
  std::size_t hash = 0;  // of the tags, and of the nanoseconds of a point
  bool is_point = false;
  auto operator<=>(const RowIdentity&) const = default;
};

RowIdentity identity_of(const StreamSchema& schema, const Rows& rows, std::size_t row) {
  RowIdentity identity{rows.time(row)};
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
  Result<void> append(const StreamSchema& schema, Rows rows, bool) override {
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
    std::printf("%s: %s for the stream %s", wanted.name.c_str(),
                count_of(readings, "reading").c_str(), wanted.keys.at("stream").c_str());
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
      if (seen.texts > 0 && seen.numbers > 0)
        std::printf("    SQL shows words such as %s among numbers as NULL.\n",
                    seen.first_text.c_str());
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

  // Returns whether all fractions look like 1.012, so that none shows the decimal sign.
  bool may_have_thousands() const { return doubtful_fraction_ && !clear_fraction_; }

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
    std::string example, unit, first_text;
  };

  // Returns, for each row, how many identical rows came in earlier batches of the file. To save
  // memory, it remembers only rows whose timestamp occurs more than once in the file.
  std::vector<std::uint32_t> count_copies(const StreamSchema& schema, const Rows& rows) {
    std::vector<std::uint32_t> copies(rows.size());
    std::vector<std::uint32_t*> counts;
    for (std::size_t row = 0; row < rows.size(); ++row) {
      const auto [begin, end] = std::equal_range(times.begin(), times.end(), rows.time(row));
      if (end - begin < 2) continue;
      counts.push_back(&copies_[{rows.time(row), node::hash_of_values(schema, rows, row)}]);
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
    if (text && seen.texts == 1) seen.first_text = formats::excerpt(rows.text(cell));
    if (cell.kind == Cell::Kind::real) clear_fraction_ = true;
    if (const int places = field.decimals + cell.decimals;
        cell.kind == Cell::Kind::integer && places > 0) {
      const std::int64_t whole = std::abs(cell.integer / 1000);
      (places == 3 && whole > 0 && whole < 1000 ? doubtful_fraction_ : clear_fraction_) = true;
    }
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
  bool doubtful_fraction_ = false, clear_fraction_ = false;
  std::map<std::string, Seen> fields_;
  std::vector<std::string> order_;
  std::map<std::pair<std::int64_t, std::size_t>, std::uint32_t> copies_;
};

bool has_tabs(const std::string& path) {
  std::string start(64 * 1024, ' ');
  std::ifstream(path).read(start.data(), std::ssize(start));
  return start.find('\t') != start.npos;
}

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

// Makes tags of the device and the database in a file of `dunlin reading export`, and adds
// --database. Returns whether the file begins like an export.
Result<bool> add_known_tags(ImportOptions& wanted) {
  std::ifstream file(wanted.file);
  std::string header;
  std::getline(file, header);
  if (header.ends_with('\r')) header.pop_back();
  formats::CsvRow row;
  const bool is_export = row.split(header, ',').ok() && row.cells().size() > 2 &&
                         row.cells()[0] == "time" && wanted.columns.empty() &&
                         (row.cells()[1] == "name" || row.cells()[1].starts_with("device_name"));
  const bool has_database = is_export && std::ranges::count(row.cells(), kDatabaseTag) > 0;
  if (has_database && !wanted.database.empty())
    return {Errc::invalid_argument,
            "--database cannot replace the column _db of CSV; export with --format line"};
  const auto add = [&](std::string_view tag) {
    if (std::ranges::count(wanted.tags, std::string(tag)) == 0) wanted.tags.emplace_back(tag);
  };
  if (is_export) add(row.cells()[1]);
  if (has_database) add(kDatabaseTag);
  if (!wanted.database.empty())
    add(std::string(kDatabaseTag) + "=" + database_name(wanted.database));
  return is_export;
}

// Shows a preview of the file and asks the user whether to import it. Returns the sorted timestamps
// of its readings, or an empty list if nothing is to be imported.
Result<std::vector<std::int64_t>> preview(ImportOptions& wanted) {
  const std::vector<std::int64_t> nothing;
  DUNLIN_ASSIGN(const bool is_export, add_known_tags(wanted));
  bool needs_zone = true;
  if (!wanted.keys.contains("time")) {
    const Result<TimeColumn> column = find_time_column(wanted.file, wanted.keys["time_format"]);
    if (is_export && !column.ok() && column.error().code == Errc::truncated) {
      std::printf("%s has no readings\n", wanted.name.c_str());
      return nothing;
    }
    DUNLIN_ASSIGN(const TimeColumn found, column);
    needs_zone = found.needs_zone;
    wanted.keys["time"] = found.time;
    wanted.keys["time_format"] = found.format;
    std::printf("time: %s, read as \"%s\"\n", found.time.c_str(),
                wanted.keys["time_format"].c_str());
  }
  DUNLIN_ASSIGN(const std::unique_ptr<Input> input, make_input(wanted));
  Counter understood;
  DUNLIN_TRY(input->run(understood, {}));
  std::ranges::sort(understood.identities);
  understood.print(wanted);
  if (understood.repeats(true) > 0)
    return {Errc::invalid_argument,
            "nothing was stored, because points with the same time and tags would replace each "
            "other; name the columns that tell sensors apart with --tag"};
  if (understood.readings == 0 && understood.problems > 0)
    return {Errc::malformed,
            "nothing was stored, because no row is valid; check --time and --time-format"};
  if (understood.may_have_thousands() && !wanted.keys.contains("decimal") && has_tabs(wanted.file))
    std::puts("Numbers such as 1.012 count as fractions. If they mean 1012, add --decimal.");
  if (needs_zone && !wanted.keys.contains("timezone"))
    std::puts("Times without a zone count as UTC. For local times, add --timezone.");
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
  if (options.name == "-" && !options.keys.contains("stream"))
    return {Errc::invalid_argument, "name the stream for this CSV with --stream"};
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
  DUNLIN_ASSIGN(const std::unique_ptr<Input> input, make_input(options));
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
