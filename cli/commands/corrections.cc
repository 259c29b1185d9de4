// The commands delete, exchange, rename and corrections (docs/guides/corrections.md).
#include "cli/commands/corrections.h"

#include <unistd.h>

#include <cstdio>

#include "cli/client/selection.h"
#include "cli/commands/completeness.h"
#include "cli/commands/scope.h"
#include "common/base/text/text.h"
#include "common/base/time/wall_clock.h"
#include "common/core/codec/entry_codec.h"
#include "common/core/log/import_marks.h"
#include "common/core/log/interval_set.h"
#include "common/daemon/print_sql.h"
#include "common/rules/condition.h"

namespace dunlin::cli {

namespace {

using nlohmann::json;

struct CorrectionOptions {
  std::vector<std::string> streams, devices, tags, fields;
  std::string from, to, timezone, where, import, token, new_name, id, reason;
  bool yes = false, consumption = false, undo = false;
};

// Shows what some corrections would change, and makes them if the user agrees.
Result<int> correct(const NodeArguments& args, const CorrectionOptions& options,
                    std::vector<json> corrections) {
  const auto post_all = [&](bool dry_run) -> Result<void> {
    for (json& body : corrections) {
      body["reason"] = options.reason;
      body["dry_run"] = dry_run;
      if (options.yes) body["confirm"] = true;
      DUNLIN_ASSIGN(const json answer,
                    call_confirmed(args, "POST", "/v1/corrections", body, false));
      // The user answers the warning of the preview.
      if (!answer.at("warning").is_null()) body["confirm"] = true;
      print_correction(answer, dry_run, args.format);
    }
    return {};
  };
  if (args.dry_run || !options.yes) DUNLIN_TRY(post_all(true));
  if (args.dry_run) return kOk;
  DUNLIN_ASSIGN(const bool agreed, options.yes ? true : confirms("Make this correction?"));
  if (!agreed) return {Errc::closed, "nothing was changed"};
  DUNLIN_TRY(post_all(false));
  return kOk;
}

Result<json> selection_in(const CorrectionOptions& options) {
  json body{{"streams", options.streams}};
  if (!options.devices.empty()) body["devices"] = options.devices;
  DUNLIN_ASSIGN(const auto conditions, tag_conditions_from(options.tags));
  for (const series::TagCondition& each : conditions) body["tags"][each.key] = each.values;
  TimeZone zone;
  if (!options.timezone.empty()) {
    DUNLIN_ASSIGN(zone, TimeZone::from(options.timezone));
  }
  for (const auto& [key, text] : {std::pair("from", options.from), std::pair("to", options.to)}) {
    if (text.empty()) continue;
    DUNLIN_ASSIGN(body[key], time_from(text, zone));
  }
  if (!options.where.empty()) body["where"] = options.where;
  return body;
}

// Passes each row of a query to take(), with a table that has only the names of the columns.
class RowByRow : public query::RowSink {
 public:
  void begin(const std::vector<std::string>& columns) final { table_.columns = columns; }
  Result<bool> add(std::span<const query::ValueView> row) final {
    SqlValues values;
    std::ranges::transform(row, std::back_inserter(values), query::copy_of);
    DUNLIN_TRY(take(table_, values));
    return false;
  }

 private:
  virtual Result<void> take(const SqlResult& table, const SqlValues& row) = 0;

  SqlResult table_;
};

// Collects the marks of one import (log/import_marks.h).
class ImportedEntries final : public RowByRow {
 public:
  static std::string sql() {
    return "SELECT lower(hex(l.node)) || '/' || m.epoch || '/' || m.track AS log_id, m.seq AS seq,"
           " m.stream AS stream, m.time AS first_time, m.last AS last_time, m.node AS node FROM " +
           double_quoted(std::string("stream_") + kImportMarks) +
           " m CROSS JOIN logs l WHERE m.import = ? AND l.track = m.track"
           " AND printf('%016x', l.epoch) = m.epoch";
  }
  Result<void> take(const SqlResult& table, const SqlValues& row) override {
    DUNLIN_ASSIGN(const NamedColumn log, column_of(table, "log_id"));
    DUNLIN_ASSIGN(const NamedColumn seq, column_of(table, "seq"));
    DUNLIN_ASSIGN(const NamedColumn stream, column_of(table, "stream"));
    DUNLIN_ASSIGN(const NamedColumn first_time, column_of(table, "first_time"));
    DUNLIN_ASSIGN(const NamedColumn last_time, column_of(table, "last_time"));
    DUNLIN_ASSIGN(const NamedColumn node, column_of(table, "node"));
    DUNLIN_ASSIGN(const std::int64_t entry, seq.integer(row));
    DUNLIN_ASSIGN(const UtcMicros first, first_time.integer(row));
    DUNLIN_ASSIGN(const UtcMicros last, last_time.integer(row));
    entries_[log.text(row)].insert(Interval{static_cast<Seq>(entry), static_cast<Seq>(entry)});
    streams_.insert(stream.text(row));
    first_ = std::min(first_, first);
    last_ = std::max(last_, last);
    nodes_.insert(node.text(row));
    return {};
  }

  // Returns the corrections that delete the entries. Each must fit into a row of a table.
  std::vector<json> corrections() const {
    constexpr std::size_t kIntervalsMax = 500, kStreamsMax = 50;
    std::vector<json> all;
    for (const auto& [log, entries] : entries_) {
      for (const Interval& each : entries.intervals()) {
        if (all.empty() || all.back()["entries"].size() == kIntervalsMax)
          all.push_back({{"action", "delete"},
                         {"streams", streams_.size() > kStreamsMax ? json{"*"} : json(streams_)},
                         {"from", first_},
                         {"to", last_ + 1}});
        all.back()["entries"].push_back({{"log", log}, {"first", each.first}, {"last", each.last}});
      }
    }
    return all;
  }
  // Returns a question whose answer is incomplete while the import may still be on its way.
  series::ReadSet question() const {
    const std::vector<std::string> streams{kImportMarks}, nodes(nodes_.begin(), nodes_.end());
    series::ReadSet read_set;
    read_set.add({streams, nodes, INT64_MIN, INT64_MAX});
    return read_set;
  }

 private:
  std::map<std::string, IntervalSet> entries_;
  std::set<std::string> streams_, nodes_;
  UtcMicros first_ = INT64_MAX, last_ = INT64_MIN;
};

Result<int> delete_import(const NodeArguments& args, CorrectionOptions options) {
  const std::optional<std::int64_t> id = number_from<std::int64_t>(options.import, 16);
  if (!id)
    return {Errc::invalid_argument,
            "--import takes the id that `dunlin reading import` has printed"};
  DUNLIN_ASSIGN(const RowSource node, open_rows(args.node));
  ImportedEntries found;
  const Result<void> read = node(ImportedEntries::sql(), {*id}, found);
  if (!read.ok() && read.error().reason != query::kNoSuchTable) return read.error();
  std::vector<json> corrections = found.corrections();
  if (corrections.empty())
    return {Errc::not_found, args.node.describe() + " has no readings of the import " +
                                 options.import +
                                 "; if an agent took them, wait until they arrive"};
  if (options.reason.empty()) options.reason = "undo the import " + options.import;
  // The gateway cannot tell which entries belong to the import before they have arrived.
  DUNLIN_ASSIGN(const json state, call_gateway(args, "GET", completeness_target(found.question())));
  if (!state.at("may_change_from_us").is_null())
    std::fputs(
        "Note: The importing device is behind or silent. If more of the import arrives, run this "
        "command again.\n",
        stderr);
  return correct(args, options, std::move(corrections));
}

// Finds the streams that a token has written. A stream is shared if it has another writer, or if a
// rename concerns it.
class TokenStreams final : public RowByRow {
 public:
  static constexpr char kSql[] =
      "SELECT DISTINCT name, iif(substr(definition, 1, 1) > x'85', lower(hex(definition)), '')"
      " AS hex_definition FROM streams WHERE name IN"
      " (SELECT name FROM streams WHERE present_stream(node, epoch, id) NOT NULL)"
      " UNION ALL SELECT value, '' FROM fleet_corrections c,"
      " json_each(json_insert(c.streams, '$[#]', json_extract(c.details, '$.new_name')))"
      " WHERE c.action = 'rename_stream'";
  explicit TokenStreams(std::string token) : token_(std::move(token)) {}
  Result<void> take(const SqlResult& table, const SqlValues& row) override {
    DUNLIN_ASSIGN(const NamedColumn name, column_of(table, "name"));
    DUNLIN_ASSIGN(const NamedColumn definition, column_of(table, "hex_definition"));
    DUNLIN_ASSIGN(const Bytes define, from_hex(definition.text(row)));
    (split_define(define).token == token_ ? written : shared).insert(name.text(row));
    return {};
  }

  std::set<std::string> written, shared;

 private:
  const std::string token_;
};

Result<int> delete_of_token(const NodeArguments& args, CorrectionOptions options) {
  constexpr std::size_t kNamesBytesMax = 16 << 10;  // a correction must fit into a row of a table
  DUNLIN_ASSIGN(const RowSource node, open_rows(args.node));
  TokenStreams found(options.token);
  DUNLIN_TRY(node(TokenStreams::kSql, {}, found));
  DUNLIN_ASSIGN(json body, selection_in(options));
  body["action"] = "delete";
  std::vector<json> corrections;
  std::size_t bytes = 0;
  for (const std::string& name : found.written) {
    if (found.shared.contains(name)) {
      std::fprintf(stderr,
                   "Note: The token has also written to %s, which stays because it has other "
                   "writers or names. Delete there by tag and time.\n",
                   query::printable(foreign_text(name, 128)).c_str());
      continue;
    }
    // The token has chosen the name, which must not act as a pattern.
    std::string pattern;
    for (const char c : name) {
      if (c == '*' || c == '?' || c == '[' || c == '\\') pattern += '\\';
      pattern += c;
    }
    if (corrections.empty() || bytes > kNamesBytesMax) {
      corrections.push_back(body);
      bytes = 0;
    }
    corrections.back()["streams"].push_back(pattern);
    bytes += name.size() + 3;
  }
  if (corrections.empty())
    return {Errc::not_found, "there is no stream that only the token " + options.token + " writes"};
  if (!options.from.empty() || !options.to.empty())
    std::fputs(
        "Warning: --from and --to select by the timestamps that the token has chosen, not by "
        "arrival. Backdated or postdated readings stay. Omit both options to delete those too.\n",
        stderr);
  if (options.reason.empty()) options.reason = "written by the token " + options.token;
  return correct(args, options, std::move(corrections));
}

Result<int> delete_readings(const NodeArguments& args, const CorrectionOptions& options) {
  if (!options.import.empty()) return delete_import(args, options);
  if (!options.token.empty()) return delete_of_token(args, options);
  if (options.streams.empty())
    return {Errc::invalid_argument, "name a stream, or an import with --import"};
  DUNLIN_ASSIGN(json body, selection_in(options));
  body["action"] = options.fields.empty() ? "delete" : "update";
  for (const std::string& field : options.fields) body["set"][field] = "NULL";
  return correct(args, options, {body});
}

Result<int> rename_readings(const NodeArguments& args, CorrectionOptions options) {
  options.streams = {args.stream};
  DUNLIN_ASSIGN(json body, selection_in(options));
  if (!options.tags.empty()) {
    body["action"] = "rename_tag";
    body["set"][body["tags"].begin().key()] = single_quoted(options.new_name);
  } else {
    body["action"] = options.fields.empty() ? "rename_stream" : "rename_field";
    if (!options.fields.empty()) body["old_name"] = options.fields.front();
    body["new_name"] = options.new_name;
  }
  return correct(args, options, {body});
}

// Returns a line for people about one mark of POST /v1/exchanges.
std::string exchange_text(const std::string& counter, const json& mark) {
  Tags tags;
  for (const auto& [key, value] : mark.at("tags").get<std::map<std::string, std::string>>()) {
    if (!value.empty()) tags.emplace_back(key, value);
  }
  std::string text = counter + (tags.empty() ? "" : "{" + tags_text(tags) + "}") + " of " +
                     mark.at("device").get<std::string>() + " at " +
                     utc_second_text(mark.at("after").get<UtcMicros>());
  if (mark.contains("old_value"))
    text += " went from " + mark.at("old_value").dump() + " to " + mark.at("new_value").dump();
  return query::printable(text);
}

Result<int> mark_exchange(const NodeArguments& args, const CorrectionOptions& options) {
  constexpr UtcMicros kUsualMicros = 31 * series::kDayMicros;
  DUNLIN_ASSIGN(json body, selection_in(options));
  body.erase("streams");
  body["stream"] = args.stream;
  body["field"] = options.fields.front();
  if (!body.contains("to")) body["to"] = utc_now();
  if (!body.contains("from")) body["from"] = body["to"].get<UtcMicros>() - kUsualMicros;
  body["action"] = options.undo ? "undo" : options.consumption ? "consumption" : "exchange";
  const auto post = [&](bool dry_run) {
    body["dry_run"] = dry_run;
    return call_gateway(args, "POST", "/v1/exchanges", body);
  };
  const bool previews = args.dry_run || !options.yes;
  DUNLIN_ASSIGN(const json answer, post(previews));
  for (const json& mark : answer.at("marks")) {
    daemon::print_line(args.format == "json"
                           ? mark.dump()
                           : exchange_text(args.stream + "." + options.fields.front(), mark));
  }
  if (args.dry_run) return kOk;
  if (previews) {
    DUNLIN_ASSIGN(const bool agreed, confirms(options.undo          ? "Remove these marks?"
                                              : options.consumption ? "Count this step?"
                                                                    : "Was this the exchange?"));
    if (!agreed) return {Errc::closed, "nothing was changed"};
    // A larger step may have arrived since the preview.
    if (!options.undo) body["to"] = answer.at("marks").at(0).at("after").get<UtcMicros>() + 1;
    DUNLIN_TRY(post(false));
  }
  if (args.format == "json") return kOk;
  daemon::print_line(
      options.undo
          ? "The marks are removed."
          : std::string(options.consumption ? "This step counts." : "This step no longer counts.") +
                " To undo that, add --undo to this command.");
  return kOk;
}

Result<int> list_corrections(const NodeArguments& args) {
  DUNLIN_TRY(daemon::print_result(ask_gateway(args, "/v1/corrections"), args.format));
  return kOk;
}

Result<int> undo_correction(const NodeArguments& args, const CorrectionOptions& options) {
  DUNLIN_TRY(call_confirmed(args, "POST", "/v1/corrections/undo",
                            {{"id", options.id}, {"reason", options.reason}}, options.yes));
  daemon::print_line("The correction " + options.id + " is undone.");
  return kOk;
}

Result<int> purge_correction(const NodeArguments& args, const CorrectionOptions& options) {
  DUNLIN_ASSIGN(const SqlResult all, ask_gateway(args, "/v1/corrections"));
  DUNLIN_ASSIGN(const NamedColumn id, column_of(all, "id"));
  SqlResult chosen{all.columns, {}};
  std::ranges::copy_if(all.rows, std::back_inserter(chosen.rows),
                       [&](const SqlValues& row) { return id.value(row) == SqlValue(options.id); });
  if (chosen.rows.empty())
    return {Errc::not_found,
            "there is no correction " + options.id + "; `dunlin correction list` has the ids"};
  if (!options.yes) DUNLIN_TRY(daemon::print_result(chosen, "text"));
  DUNLIN_ASSIGN(
      const bool agreed,
      options.yes ? true : confirms("After a purge, nobody can undo this deletion. Purge it?"));
  if (!agreed) return {Errc::closed, "nothing was changed"};
  DUNLIN_TRY(call_gateway(args, "POST", "/v1/corrections/purge",
                          {{"id", options.id}, {"reason", options.reason}}));
  daemon::print_line("The gateways now purge the readings that " + options.id + " has deleted.");
  return kOk;
}

using RunCorrection = std::function<Result<int>(const NodeArguments&, const CorrectionOptions&)>;

// Adds a command that changes the corrections of the fleet, with the options that all of them have.
NodeCommand correcting(CLI::App& parent, Command& chosen, const char* name, const char* help,
                       const std::shared_ptr<CorrectionOptions>& options, RunCorrection run) {
  const NodeCommand command(parent, chosen, name, help, [options, run](const NodeArguments& args) {
    return run(args, *options);
  });
  command.app->add_option("--reason", options->reason, "Record why you make this change");
  return command;
}

void add_preview_options(NodeCommand& command, CorrectionOptions& options) {
  command.with_json();
  command.app->add_flag("--dry-run", command.arguments->dry_run,
                        "Count the readings, and change nothing");
  command.app->add_flag("--yes", options.yes, "Do not ask for confirmation");
}

void add_delete_command(CLI::App& app, Command& chosen) {
  const auto options = std::make_shared<CorrectionOptions>();
  NodeCommand command =
      correcting(noun(app, "reading"), chosen, "delete",
                 "Delete readings, some of their values, or a whole import. The command counts "
                 "them and asks first, and you can undo it",
                 options, delete_readings);
  CLI::App& added = *command.app;
  const auto repeated = [&](const char* name, std::vector<std::string>& list, const char* help) {
    return added.add_option(name, list, help)->allow_extra_args(false);
  };
  CLI::Option* const selecting[] = {
      added.add_option("stream", options->streams, "Name of a stream, or a pattern such as 'car*'"),
      repeated("--tag", options->tags,
               "Delete only in series with this tag, such as room=kitchen; repeat it for several"),
      repeated("--device", options->devices, "Delete only from this device; repeat it for several"),
      added.add_option("--from", options->from, "Begin at this time, or this long ago, such as 7d"),
      added.add_option("--to", options->to, "End before this time, or this long ago"),
      added.add_option("--timezone", options->timezone,
                       "Read the times in this zone, such as Europe/Berlin (default: UTC)"),
      added.add_option("--where", options->where,
                       "Delete only where this SQL holds, such as 'temperature > 100'"),
      repeated("--field", options->fields,
               "Delete only the values of this field; repeat it for several")};
  CLI::Option* const import = added.add_option(
      "--import", options->import, "Delete the readings of the import that has printed this id");
  // An empty value would select everything, and mostly comes from an unset variable.
  const auto filled = [](const std::string& text) {
    return text.empty() ? std::string("the value is empty") : std::string();
  };
  for (CLI::Option* const option : selecting) import->excludes(option->check(filled));
  added
      .add_option("--token", options->token,
                  "Delete in the streams that only this token has written")
      ->option_text("NAME")
      ->check(filled)
      ->excludes(import)
      ->excludes("stream")
      ->excludes("--field");
  add_preview_options(command, *options);
}

void add_exchange_command(CLI::App& app, Command& chosen) {
  const auto options = std::make_shared<CorrectionOptions>();
  NodeCommand command(
      noun(app, "reading"), chosen, "exchange",
      "Mark the exchange of a meter, so that its jump is no consumption. The command "
      "shows the counter's largest step and asks first",
      [options](const NodeArguments& args) { return mark_exchange(args, *options); });
  command.with("stream", &NodeArguments::stream, "Name of the stream");
  CLI::App& added = *command.app;
  added
      .add_option_function<std::string>(
          "field", [options](const std::string& name) { options->fields = {name}; },
          "Name of the counter")
      ->required();
  added.add_option("--tag", options->tags, "Search only series with this tag, such as meter=house")
      ->allow_extra_args(false);
  added.add_option("--device", options->devices, "Search only this device")
      ->allow_extra_args(false);
  added.add_option("--from", options->from,
                   "Begin at this time, or this long ago (default: 31 days before the end)");
  added.add_option("--to", options->to, "End before this time, or this long ago");
  added.add_option("--timezone", options->timezone,
                   "Read the times in this zone, such as Europe/Berlin (default: UTC)");
  added.add_flag("--consumption", options->consumption,
                 "Count the step, although it looks like an exchange");
  added.add_flag("--undo", options->undo, "Remove the marks in this time");
  command.with_json();
  added.add_flag("--dry-run", command.arguments->dry_run, "Show the step, and change nothing");
  added.add_flag("--yes", options->yes, "Do not ask for confirmation");
}

void add_rename_command(CLI::App& app, Command& chosen) {
  const auto options = std::make_shared<CorrectionOptions>();
  NodeCommand command =
      correcting(noun(app, "stream"), chosen, "rename",
                 "Rename a stream, a field or the value of a tag. This also holds for later "
                 "readings. If the new name exists, both histories become one",
                 options, rename_readings);
  command.with("stream", &NodeArguments::stream, "Name of the stream");
  command.app->add_option("new-name", options->new_name, "The new name or value")->required();
  const auto single = [&](const char* name, std::vector<std::string>& list, const char* help) {
    return command.app->add_option_function<std::string>(
        name, [&list](const std::string& text) { list = {text}; }, help);
  };
  CLI::Option* const field =
      single("--field", options->fields, "Rename this field or tag, and not the stream");
  single("--tag", options->tags, "Replace this value of a tag, such as room=kitchn")
      ->excludes(field);
  add_preview_options(command, *options);
}

}  // namespace

void print_correction(const json& correction, bool dry_run, const std::string& format) {
  if (format == "json") return daemon::print_line(correction.dump());
  std::string text = correction.at("description").get<std::string>() + "\nThis " +
                     (dry_run ? "would affect " : "affects ") +
                     (correction.value("counted_all", true) ? "" : "at least ") +
                     count_of(correction.at("readings").get<std::int64_t>(), "reading");
  if (const auto hours = correction.value<std::int64_t>("rolled_up_hours", 0); hours > 0)
    text += ", and " + count_of(hours, "hour") + " of which only rollups remain";
  text += ".";
  if (!dry_run)
    text += " To undo it, run: dunlin correction undo " + correction.at("id").get<std::string>();
  if (const json warning = correction.value("warning", json()); warning.is_string())
    text += "\nWarning: " + query::printable(warning.get<std::string>());
  daemon::print_line(text);
}

void add_correction_commands(CLI::App& app, Command& chosen) {
  add_delete_command(app, chosen);
  add_exchange_command(app, chosen);
  add_rename_command(app, chosen);
  CLI::App& group = noun(app, "correction");
  NodeCommand(group, chosen, "list", "List the corrections with their author, time and reason",
              list_corrections)
      .with_format();
  const auto options = std::make_shared<CorrectionOptions>();
  const char* const id = "Id of the correction, from `dunlin correction list`";
  CLI::App* const undo =
      correcting(group, chosen, "undo", "Undo a correction, so that the former values appear again",
                 options, undo_correction)
          .app;
  undo->add_option("id", options->id, id)->required();
  undo->add_flag("--yes", options->yes, "Do not ask for confirmation");
  CLI::App* const purge =
      correcting(group, chosen, "purge",
                 "Free the disks of the gateways of deleted readings. You cannot undo this",
                 options, purge_correction)
          .app;
  purge->add_option("id", options->id, id)->required();
  purge->add_flag("--yes", options->yes, "Do not ask for confirmation");
}

}  // namespace dunlin::cli
