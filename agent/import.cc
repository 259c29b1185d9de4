#include "agent/import.h"

#include <unistd.h>

#include <algorithm>
#include <cstdio>
#include <filesystem>
#include <map>
#include <memory>
#include <optional>

#include "agent/import_time.h"
#include "agent/inputs/csv.h"
#include "agent/inputs/text.h"
#include "agent/stream_types.h"
#include "common/base/wall_clock.h"

namespace dunlin::agent {

namespace {

struct Wanted {
  std::string file, stream;
  bool dry_run = false, yes = false;
  // The settings of the csv input that reads the file. Each value is already formatted as TOML.
  std::map<std::string, std::string> keys;
  std::string columns;  // TOML lines that map the file's columns to fields
};

std::string toml_text(std::string_view text) {
  std::string out = "\"";
  for (const char c : text) {
    if (c == '"' || c == '\\') out += '\\';
    out += c;
  }
  return out + '"';
}

Result<Wanted> parse(const std::vector<std::string>& arguments) {
  Wanted out;
  for (std::size_t i = 0; i < arguments.size(); ++i) {
    const std::string& argument = arguments[i];
    if (!argument.starts_with("--")) {
      if (!out.file.empty()) return Error{Errc::invalid_argument, "import only one file at a time"};
      out.file = argument;
      continue;
    }
    std::string key = argument.substr(2);
    std::replace(key.begin(), key.end(), '-', '_');
    if (key == "dry_run" || key == "yes") {
      (key == "yes" ? out.yes : out.dry_run) = true;
      continue;
    }
    if (++i == arguments.size()) return Error{Errc::invalid_argument, argument + " needs a value"};
    const std::string& value = arguments[i];
    if (key == "stream") {
      out.stream = value;
    } else if (key == "column") {
      const std::size_t cut = std::min(value.find('='), value.size());
      out.columns += toml_text(value.substr(0, cut)) + " = " +
                     toml_text(value.substr(std::min(cut + 1, value.size()))) + "\n";
    } else {
      out.keys[key] = key == "header" || key == "skip_rows" ? value : toml_text(value);
    }
  }
  if (out.file.empty()) return Error{Errc::invalid_argument, "name the file to import"};
  if (out.stream.empty()) {
    out.stream = stream_name_from(std::filesystem::path(out.file).stem().string());
  }
  return out;
}

Result<std::unique_ptr<Input>> make_input(const Wanted& wanted) {
  std::string toml =
      "file = " + toml_text(wanted.file) + "\nstream = " + toml_text(wanted.stream) + "\n";
  for (const auto& [key, value] : wanted.keys) toml += key + " = " + value + "\n";
  toml += "[columns]\n" + wanted.columns;
  DUNLIN_ASSIGN(config::Document document, config::Document::parse(toml, "options", {}));
  Result<std::unique_ptr<Input>> input = make_csv_input(document.root());
  const std::vector<std::string> mistakes = document.mistakes();
  if (mistakes.empty()) return input;
  return Error{Errc::invalid_argument, mistakes.front()};
}

// Counts the readings, and passes them to `store` if that is set. If `database` is set, the import
// resumes at the file position that an earlier import saved in it.
class Counter final : public InputSink {
 public:
  explicit Counter(StoreNew store = {}, Database* database = nullptr)
      : store_(std::move(store)), database_(database) {}

  Stamp now() override { return {utc_now(), false}; }
  Result<void> append(const StreamSchema& schema, Rows rows, bool) override {
    for (std::size_t row = 0; row < rows.size(); ++row) {
      first_us = std::min(first_us, rows.time(row));
      last_us = std::max(last_us, rows.time(row));
      for (std::size_t i = 0; i < schema.fields.size(); ++i) count(schema.fields[i], rows, row, i);
    }
    readings += rows.size();
    if (!store_) return {};
    DUNLIN_ASSIGN(const std::size_t fresh, store_(schema, std::move(rows)));
    stored += fresh;
    return {};
  }
  Result<SourcePosition> position(const std::string& source) override {
    return database_ != nullptr ? database_->position(source) : SourcePosition();
  }
  void report(const std::string& where, const Error& error, std::uint64_t times) override {
    if (problems == 0) first_problem = where + ": " + error.context;
    problems += times;
  }
  void waiting(std::optional<std::chrono::microseconds>) override {}

  void print(const Wanted& wanted) const {
    std::printf("%s: %llu readings for the stream %s", wanted.file.c_str(),
                static_cast<unsigned long long>(readings), wanted.stream.c_str());
    if (readings > 0) {
      std::printf(", from %s to %s", utc_text(first_us).c_str(), utc_text(last_us).c_str());
    }
    std::printf("\n");
    for (const std::string& name : order_) {
      const Seen& seen = fields_.at(name);
      std::printf("  %-24s %llu numbers, %llu texts, %llu missing, such as %s %s\n", name.c_str(),
                  static_cast<unsigned long long>(seen.numbers),
                  static_cast<unsigned long long>(seen.texts),
                  static_cast<unsigned long long>(readings - seen.numbers - seen.texts),
                  seen.example.c_str(), seen.unit.c_str());
    }
    if (problems > 0) {
      std::printf("  %llu rows or values are invalid. The first: %s\n",
                  static_cast<unsigned long long>(problems), first_problem.c_str());
    }
  }

  std::uint64_t readings = 0, problems = 0;
  std::uint64_t stored = 0;  // readings that were not in the database yet
  std::string first_problem;
  std::int64_t first_us = INT64_MAX, last_us = INT64_MIN;

 private:
  struct Seen {
    std::uint64_t numbers = 0, texts = 0;
    std::string example, unit;
  };

  void count(const Field& field, const Rows& rows, std::size_t row, std::size_t i) {
    const auto [found, added] = fields_.try_emplace(field.name);
    if (added) order_.push_back(field.name);
    Seen& seen = found->second;
    const Cell& cell = rows.cell(row, i);
    if (cell.kind == Cell::Kind::missing) return;
    const bool text = cell.kind == Cell::Kind::text;
    ++(text ? seen.texts : seen.numbers);
    if (!seen.example.empty()) return;
    seen.unit = field.unit;
    if (text) seen.example = excerpt(rows.text(cell));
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
  Database* const database_;
  std::map<std::string, Seen> fields_;
  std::vector<std::string> order_;
};

// Asks the user to confirm the import.
Result<bool> agrees() {
  if (::isatty(STDIN_FILENO) == 0)
    return Error{Errc::invalid_argument,
                 "nothing was stored: cannot ask for confirmation without a terminal; use --yes"};
  std::printf("Store them? [y/N] ");
  std::fflush(stdout);
  char answer[8] = "";
  return std::fgets(answer, sizeof answer, stdin) != nullptr && (answer[0] | 0x20) == 'y';
}

// Returns options under which a full database refuses imported readings. Otherwise an import could
// push out older readings that no gateway has received yet.
DatabaseOptions careful(DatabaseOptions options) {
  for (TrackOptions& track : options.tracks) track.overflow = Overflow::refuse_new;
  return options;
}

// Shows what the file contains. Returns the number of its readings if the user wants to store them,
// else 0.
Result<std::uint64_t> preview(Wanted& wanted) {
  if (!wanted.keys.contains("time")) {
    DUNLIN_ASSIGN(const TimeColumn found, find_time_column(wanted.file));
    wanted.keys["time"] = toml_text(found.time);
    wanted.keys.try_emplace("time_format", toml_text(found.format));
    std::printf("time: %s, read as %s\n", found.time.c_str(), wanted.keys["time_format"].c_str());
  }
  DUNLIN_ASSIGN(const std::unique_ptr<Input> look, make_input(wanted));
  Counter understood;
  DUNLIN_TRY(look->run(understood, {}));
  understood.print(wanted);
  if (wanted.dry_run || understood.readings == 0) return 0;
  if (!wanted.yes) {
    DUNLIN_ASSIGN(const bool agreed, agrees());
    if (!agreed) return 0;
  }
  return understood.readings;
}

Result<void> store_file(const Wanted& wanted, std::uint64_t readings, const StoreNew& store,
                        Database* database) {
  DUNLIN_ASSIGN(const std::unique_ptr<Input> input, make_input(wanted));
  Counter taken(store, database);
  Result<void> done = input->run(taken, {});
  if (done.ok() && database != nullptr) done = database->flush(std::chrono::minutes(1));
  const std::uint64_t before = readings - std::min(readings, taken.stored);
  std::printf("%llu readings were stored, and %llu were already there\n",
              static_cast<unsigned long long>(taken.stored),
              static_cast<unsigned long long>(done.ok() ? before : 0));
  if (done.ok() || done.error().code != Errc::storage_full) return done;
  return {
      Errc::storage_full,
      done.error().context +
          ". Wait until gateways have the stored readings, and import again: it continues there"};
}

Result<void> run_import(const runtime::NodeConfig& config, Wanted wanted) {
  DUNLIN_ASSIGN(const std::uint64_t readings, preview(wanted));
  if (readings == 0) return {};
  DUNLIN_ASSIGN(const std::unique_ptr<Database> database, open_offline(careful(config.database)));
  const auto store = [&](const StreamSchema& schema, Rows rows) {
    return database->append_new(schema, std::move(rows));
  };
  const Result<void> done = store_file(wanted, readings, store, database.get());
  database->close();
  return done;
}

}  // namespace

Result<void> import_through(const StoreNew& store, const std::vector<std::string>& arguments) {
  DUNLIN_ASSIGN(Wanted wanted, parse(arguments));
  DUNLIN_ASSIGN(const std::uint64_t readings, preview(wanted));
  return readings == 0 ? Result<void>() : store_file(wanted, readings, store, nullptr);
}

int import_file(const runtime::NodeConfig& config, const std::vector<std::string>& arguments) {
  Result<Wanted> wanted = parse(arguments);
  const Result<void> done =
      wanted.ok() ? run_import(config, *std::move(wanted)) : Result<void>(wanted.error());
  if (done.ok()) return 0;
  std::fflush(stdout);
  std::fprintf(stderr, "%s\n", done.error().context.c_str());
  return wanted.ok() ? 1 : 2;
}

}  // namespace dunlin::agent
