// The output that writes daily files (docs/reference/sinks.md).
#include <fcntl.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <fstream>
#include <set>
#include <sstream>
#include <thread>

#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"
#include "common/base/os/private_paths.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/update/files.h"
#include "common/query/output/export_format.h"
#include "common/series/rollups/totals.h"
#include "common/series/warnings/long_integers.h"
#include "gateway/sinks/files/written_points.h"
#include "gateway/sinks/journal.h"
#include "gateway/sinks/output.h"

namespace dunlin::gateway {

namespace {

constexpr UtcMicros kFirstFileDay = 946'684'800'000'000;  // the year 2000
constexpr std::size_t kMemberBytes = 1 << 20;             // how much text is compressed at once

struct FilesOptions {
  std::string folder, format, compression;
  Duration timeout;

  std::string ending(const std::string& kind) const {
    return (kind == "line" ? ".lp" : "." + kind) + (compression == "gzip"   ? ".gz"
                                                    : compression == "zstd" ? ".zst"
                                                                            : "");
  }
};

// Moves the tags before the fields and sorts them by name, as `dunlin reading export` does.
std::vector<Field> with_tags_first(std::vector<Field> fields) {
  const auto is_tag = [](const Field& field) { return field.type == FieldType::tag; };
  const auto others = std::stable_partition(fields.begin(), fields.end(), is_tag);
  std::ranges::sort(fields.begin(), others, {}, &Field::name);
  return fields;
}

// Returns the tags and fields that any device has declared for a stream. As in `dunlin reading
// export`, a name counts as a tag if it is one in any version, and a field with several types as a
// double.
std::vector<Field> declared_fields(const series::Catalog& catalog, const std::string& stream) {
  std::set<const series::Catalog::Shape*> seen;
  std::map<std::size_t, Field> by_column;
  for (const series::Catalog::Log& log : catalog.logs()) {
    for (const auto& [id, shape] : *log.definitions) {
      if (shape->stream->name != stream || !seen.insert(shape).second) continue;
      for (std::size_t column = 0; column < shape->stream->columns.size(); ++column) {
        if (shape->field_at(column) < 0) continue;
        const Field& field = shape->fields[static_cast<std::size_t>(shape->field_at(column))];
        Field& known = by_column.try_emplace(column, field).first->second;
        if (known.type == field.type || known.type == FieldType::tag) continue;
        known.type = field.type == FieldType::tag ? FieldType::tag : FieldType::float64;
      }
    }
  }
  std::vector<Field> fields;
  for (auto& [column, field] : by_column) fields.push_back(std::move(field));
  return with_tags_first(std::move(fields));
}

// Returns each tag and field of a schema once.
std::vector<Field> distinct_fields(std::vector<Field> fields) {
  std::set<std::string> seen;
  std::erase_if(fields, [&](const Field& field) {
    return field.name.empty() || !seen.insert(field.name).second;
  });
  return with_tags_first(std::move(fields));
}

// Returns the date that names a reading's file. Readings without a time, from before 2000, or from
// more than 31 days ahead share the name "undated".
std::string day_name(std::optional<UtcMicros> time, UtcMicros now) {
  if (!time || *time < kFirstFileDay || *time > now + 31 * kUtcDay) return "undated";
  return utc_text(*time).substr(0, 10);
}

// Returns the mode for the files of a sink. The owner shares a folder with its group by giving it
// the set-group-id bit, which new folders in it inherit.
mode_t file_mode_in(const std::filesystem::path& folder) {
  struct stat info{};
  return ::stat(folder.c_str(), &info) == 0 && (info.st_mode & S_ISGID) != 0 ? 0660 : 0600;
}

Result<void> replace_in_sink(const std::filesystem::path& path, std::string_view text) {
  return update::replace_file(path, text, file_mode_in(path.parent_path()));
}

// Closes the files and folders that an older release has left open in the folder of a sink.
void close_sink_files(const std::string& folder) {
  const mode_t kept = file_mode_in(folder) == 0660 ? 070 : 0;
  std::error_code failed;
  for (std::filesystem::directory_iterator entry(folder, failed), end; entry != end;
       entry.increment(failed)) {
    const std::string name = entry->path().filename();
    if (name == ".dunlin" || name.starts_with("stream_") || name.starts_with("table_"))
      close_to_others(entry->path(), kept);
  }
}

// Creates a folder that survives a power cut.
Result<void> make_folder(const std::filesystem::path& path) {
  if (::access(path.c_str(), F_OK) == 0) return {};
  if (path.has_parent_path()) DUNLIN_TRY(make_folder(path.parent_path()));
  const mode_t mode = file_mode_in(path.parent_path()) == 0660 ? 0770 : 0700;
  if (::mkdir(path.c_str(), mode) != 0 && errno != EEXIST) return os_error(path);
  return sync_folder(path / "..");
}

Result<void> append_to_file(const std::filesystem::path& path, std::string_view bytes) {
  DUNLIN_TRY(make_folder(path.parent_path()));
  const FileDescriptor file(::open(path.c_str(),
                                   O_WRONLY | O_APPEND | O_CREAT | O_CLOEXEC | O_NOFOLLOW,
                                   file_mode_in(path.parent_path())));
  if (file.get() < 0) return os_error(path);
  const off_t size = ::lseek(file.get(), 0, SEEK_END);
  // With the space reserved, a full disk cannot leave half of the bytes for a reader to find.
  if (::fallocate(file.get(), FALLOC_FL_KEEP_SIZE, size, static_cast<off_t>(bytes.size())) != 0 &&
      errno == ENOSPC)
    return os_error(path);
  while (!bytes.empty()) {
    const ssize_t written = ::write(file.get(), bytes.data(), bytes.size());
    if (written <= 0) return os_error(path);
    bytes.remove_prefix(static_cast<std::size_t>(written));
  }
  if (::fdatasync(file.get()) != 0) return os_error(path);
  return size == 0 ? sync_folder(path.parent_path()) : Result<void>();
}

// Cuts a file back to `size` bytes, or removes it if that is 0.
Result<void> cut_file(const std::filesystem::path& path, off_t size) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CLOEXEC | O_NOFOLLOW));
  if (file.get() < 0) return errno == ENOENT ? Result<void>() : os_error(path);
  if (::lseek(file.get(), 0, SEEK_END) < size) return {};
  if (::ftruncate(file.get(), size) != 0 || ::fsync(file.get()) != 0 ||
      (size == 0 && ::unlink(path.c_str()) != 0))
    return os_error(path);
  return {};
}

// A write has three durable steps. The file `pending` first records the sizes of the files that
// will grow. Then they grow. Then the file `cursors` is replaced, which commits the write. If
// `pending` names a write that `cursors` does not know, the next user of the folder cuts the files
// back.
class Files final : public Output {
 public:
  Files(FilesOptions options, const OutputUser& user)
      : options_(std::move(options)),
        user_(user),
        folder_((options_.folder.empty() ? user.folder + "/files" : options_.folder) + "/"),
        own_(folder_ + ".dunlin/"),
        written_(options_.format == "csv", options_.compression) {
    close_sink_files(folder_);
  }

  // Each gateway writes the time of its last heartbeat into a small file of its own. If ours has
  // another time than we wrote last, the folder was restored from a backup.
  Result<Heartbeat> heartbeat(bool behind) override {
    DUNLIN_TRY(make_own_folder());
    const std::string own_note = own_ + "feeder-" + identifier(user_.writer);
    const UtcMicros now = utc_now();
    Heartbeat heartbeat{.rewound = last_heartbeat_ != 0};
    std::error_code failed;
    for (std::filesystem::directory_iterator file(own_, failed), end; file != end;
         file.increment(failed)) {
      if (!file->path().filename().string().starts_with("feeder-")) continue;
      std::ifstream note(file->path());
      UtcMicros time = 0;
      std::string filter;
      Writer other;
      if (!std::getline(note >> time >> other.behind >> filter >> std::ws, other.id)) continue;
      if (other.id == user_.writer) {
        heartbeat.rewound &= time != last_heartbeat_;
      } else if (time > now - Duration(kWriterTimeout).count()) {
        if (filter != user_.filter) return other_filter("folder");
        heartbeat.others.push_back(std::move(other));
      }
    }
    if (failed) return {Errc::io, own_ + ": " + failed.message()};
    DUNLIN_TRY(overwrite_small_file(
        own_note,
        std::to_string(now) + (behind ? " 1 " : " 0 ") + user_.filter + " " + user_.writer + "\n",
        file_mode_in(own_)));
    last_heartbeat_ = now;
    return heartbeat;
  }

  Result<std::optional<Entries>> cursors(const std::vector<LogId>& logs) override {
    DUNLIN_ASSIGN(const FileDescriptor locked, lock());
    DUNLIN_ASSIGN(const Journal journal, recover());
    return {only_logs(journal.all(), logs)};
  }

  Result<Refused> write(const Batch& batch) override {
    std::map<std::string, std::vector<Addition>> by_stream;
    for (const auto& [stream, blocks] : batch.streams)
      by_stream[stream] = format(batch, stream, {});
    DUNLIN_ASSIGN(const FileDescriptor locked, lock());
    DUNLIN_ASSIGN(Journal journal, recover());
    for (const auto& [log, entries] : batch.entries) {
      const IntervalSet& held = journal.records[0][log];
      for (const Interval& range : entries.intervals()) {
        if (held.intersects(range)) return {Errc::exists, "another gateway wrote these readings"};
      }
    }
    std::vector<Addition> additions;
    for (auto& [stream, added] : by_stream) {
      const std::set<std::size_t> repeats = find_repeats(stream, added);
      if (!repeats.empty()) added = format(batch, stream, repeats);
      std::ranges::move(added, std::back_inserter(additions));
    }
    journal.add(0, batch.entries);
    journal.mark += 1;
    const Result<void> done = commit(additions, journal);
    if (done.ok()) return Refused{};
    // Undo the partial write, unless that would delay a stop. If the undo is skipped or fails, the
    // next connection does it.
    if (!user_.stop.stop_requested()) (void)recover();
    return done.error();
  }

  Result<void> erase(const Entries& entries) override {
    DUNLIN_ASSIGN(const FileDescriptor locked, lock());
    DUNLIN_ASSIGN(Journal journal, recover());
    journal.erase(entries);
    return replace_in_sink(own_ + "cursors", journal.text());
  }

  // The text lies in the folder, so a folder that is written anew needs no correction.
  Result<std::optional<Notes>> followed() override {
    const Result<Bytes> text = update::read_part(followed_path(), {0, SIZE_MAX});
    if (!text.ok() && text.error().code != Errc::not_found) return text.error();
    return std::optional(Notes{{user_.writer, text.ok() ? std::string(as_text(*text)) : ""}});
  }

  Result<bool> set_followed(const std::string& text) override {
    DUNLIN_TRY(replace_in_sink(followed_path(), text));
    return true;
  }

  Result<void> write_table(const TableCopy& table) override {
    query::Table text{{}, table.rows};
    for (const TableCopy::Column& column : table.columns) text.columns.push_back(column.name);
    const std::string bytes = query::compressed(query::format_csv(text), options_.compression);
    DUNLIN_ASSIGN(const FileDescriptor locked, lock());
    return replace_in_sink(table_path(table.name), bytes);
  }

  Result<void> remove_table(const std::string& name) override {
    DUNLIN_ASSIGN(const FileDescriptor locked, lock());
    const std::string path = table_path(name);
    if (::unlink(path.c_str()) != 0 && errno != ENOENT) return os_error(path);
    return sync_folder_of(path);
  }

 private:
  // New readings of one stream and day.
  struct Addition {
    // The file's path within the folder. It has no extension until choose_file() adds one.
    std::string name;
    std::string header, bytes;  // the header line and the readings, both compressed
    std::string text = {};      // readings that are not compressed yet
    std::vector<PointLine> points = {};
    std::uint64_t offset = 0;  // where `bytes` go in the chosen file
  };

  std::string table_path(const std::string& name) const {
    return folder_ + "table_" + identifier(name) + options_.ending("csv");
  }
  std::string followed_path() const { return own_ + "corrections-" + identifier(user_.writer); }

  Result<void> make_own_folder() const {
    const Result<void> made = make_folder(folder_ + ".dunlin");
    if (made.ok() || made.error().code == Errc::storage_full) return made;
    return {Errc::io, made.error().context +
                          "; under systemd, name the folder in the service's ReadWritePaths"};
  }

  Result<FileDescriptor> lock() const {
    DUNLIN_TRY(make_own_folder());
    FileDescriptor file(
        ::open((own_ + "lock").c_str(), O_RDWR | O_CREAT | O_CLOEXEC, file_mode_in(own_)));
    const Instant deadline = steady_now() + options_.timeout;
    while (file.get() < 0 || ::flock(file.get(), LOCK_EX | LOCK_NB) != 0) {
      if (file.get() < 0 || errno != EWOULDBLOCK) return os_error(own_ + "lock");
      if (user_.stop.stop_requested() || steady_now() > deadline)
        return {Errc::timeout, "another program holds " + own_ + "lock"};
      std::this_thread::sleep_for(std::chrono::milliseconds(10));
    }
    return file;
  }

  // Undoes a write that was not committed, and returns the cursors.
  Result<Journal> recover() const {
    DUNLIN_ASSIGN(Journal journal, Journal::read(own_ + "cursors"));
    const Result<Bytes> pending = update::read_part(own_ + "pending", {0, SIZE_MAX});
    if (!pending.ok())
      return pending.error().code == Errc::not_found ? Result(journal) : pending.error();
    std::istringstream lines{std::string(as_text(*pending))};
    std::int64_t mark = 0;
    std::string name;
    lines >> mark;
    for (off_t size = 0; mark - 1 == journal.mark && lines >> size >> name;) {
      if (name.starts_with("stream_") && name.find("..") == name.npos)
        DUNLIN_TRY(cut_file(folder_ + name, size));
    }
    if (::unlink((own_ + "pending").c_str()) != 0) return os_error(own_ + "pending");
    return journal;
  }

  // Returns the export format for a block. Usually that format has the stream's SQL columns, which
  // all devices share. The number of these columns is limited, so a block with further fields gets
  // a format with just its own fields.
  const query::ExportFormat& format_of(const std::string& stream, const Block& block) {
    if (!formats_.contains(stream))
      formats_.try_emplace(stream, options_.format, declared_fields(*catalog_, stream));
    const query::ExportFormat& shared = formats_.at(stream);
    const auto fits = [&](const Field& field) {
      return field.name.empty() || shared.has_field(field.name);
    };
    if (std::ranges::all_of(block.fields(), fits)) return shared;
    return own_formats_
        .try_emplace(block.part.columns->shape, options_.format, distinct_fields(block.fields()))
        .first->second;
  }

  // Returns the names of a stream's tags, which a header of CSV does not tell from its fields.
  const std::set<std::string>& tags_of_stream(const std::string& stream) {
    const auto [tags, is_new] = tags_.try_emplace(stream);
    for (const Field& field : is_new ? declared_fields(*catalog_, stream) : std::vector<Field>()) {
      if (field.type == FieldType::tag) tags->second.insert(field.name);
    }
    return tags->second;
  }

  // Returns the numbers of the points that change nothing in the files of their day.
  std::set<std::size_t> find_repeats(const std::string& stream,
                                     const std::vector<Addition>& additions) {
    std::set<std::size_t> repeats;
    for (const Addition& addition : additions) {
      if (addition.points.empty()) continue;
      std::vector<std::string> paths;
      for (int part = 1; ::access((folder_ + part_name(addition, part)).c_str(), F_OK) == 0; ++part)
        paths.push_back(folder_ + part_name(addition, part));
      repeats.merge(written_.repeats(paths, tags_of_stream(stream), addition.points));
    }
    return repeats;
  }

  // Formats the readings of a stream. They are numbered from 0, and those in `skipped` are left
  // out.
  std::vector<Addition> format(const Batch& batch, const std::string& stream,
                               const std::set<std::size_t>& skipped) {
    if (catalog_ != batch.catalog) {
      tags_.clear();
      formats_.clear();
      own_formats_.clear();
    }
    catalog_ = batch.catalog;
    const auto compress = [&](Addition& day) {
      if (!day.text.empty())
        day.bytes += query::compressed(std::exchange(day.text, {}), options_.compression);
    };
    using Days = std::map<std::string, Addition>;
    std::map<std::string, Days> by_header;
    std::map<const query::ExportFormat*, Days*> by_style;
    std::map<const query::ExportFormat*, LineReader> readers;
    const UtcMicros now = utc_now();
    std::size_t next_number = 0;
    for (const Block& block : batch.streams.at(stream)) {
      const query::ExportFormat& style = format_of(stream, block);
      Days*& days = by_style[&style];
      if (days == nullptr) days = &by_header[style.header()];
      for (std::size_t at = block.part.begin; at < block.part.end; ++at) {
        const std::size_t number = next_number++;
        if (skipped.contains(number)) continue;
        const std::optional<UtcMicros> time = block.part.time(at);
        series::Reading reading{time ? series::Value(*time) : series::Value(), stream,
                                block.log->node, block.log->name};
        reading.tags = block.tags(at);
        for (std::size_t i = 0; i < block.fields().size() && block.values(i) != nullptr; ++i) {
          if (block.fields()[i].type == FieldType::tag) continue;
          series::Value value =
              query::exact_meaning_of(*block.values(i), at, block.fields()[i], false).value();
          if (!std::holds_alternative<std::monostate>(value))
            reading.fields.emplace_back(block.fields()[i].name, std::move(value));
        }
        Addition& day = (*days)[day_name(time, now)];
        const std::string line = style.line(reading);
        if (time && !line.empty() && block.is_point(at)) {
          if (!readers.contains(&style))
            readers.try_emplace(&style, style.header(), tags_of_stream(stream));
          std::string_view rest = line;
          day.points.push_back(readers.at(&style).take(rest));
          day.points.back().number = number;
        }
        day.text += line;
        if (day.text.size() >= kMemberBytes) compress(day);
      }
    }
    std::vector<Addition> additions;
    for (auto& [header, days] : by_header) {
      for (auto& [name, day] : days) {
        compress(day);
        day.name = "stream_" + identifier(stream) + "/" + name;
        if (!header.empty()) day.header = query::compressed(header, options_.compression);
        if (!day.bytes.empty()) additions.push_back(std::move(day));
      }
    }
    return additions;
  }

  std::string part_name(const Addition& addition, int part) const {
    return addition.name + (part == 1 ? "" : "_" + std::to_string(part)) +
           options_.ending(options_.format);
  }

  // Chooses the file for an addition: the day's first file that is new or has the same header.
  // Skips the files in `taken`, which other additions use. Returns the file's present size.
  Result<std::uintmax_t> choose_file(Addition& addition, std::set<std::string>& taken) const {
    for (int part = 1;; ++part) {
      const std::string name = part_name(addition, part);
      if (taken.contains(name)) continue;
      std::error_code failed;
      const std::uintmax_t size = std::filesystem::file_size(folder_ + name, failed);
      if (failed && failed != std::errc::no_such_file_or_directory)
        return {Errc::io, folder_ + name + ": " + failed.message()};
      if (failed || size == 0) {
        addition.bytes.insert(0, addition.header);
      } else {
        DUNLIN_ASSIGN(const Bytes header,
                      update::read_part(folder_ + name, {0, addition.header.size()}));
        if (as_text(header) != addition.header) continue;
      }
      addition.name = name;
      taken.insert(name);
      return failed ? 0 : size;
    }
  }

  Result<void> commit(std::vector<Addition>& additions, const Journal& journal) {
    std::string pending = std::to_string(journal.mark) + "\n";
    std::set<std::string> taken;
    for (Addition& addition : additions) {
      DUNLIN_ASSIGN(const std::uintmax_t size, choose_file(addition, taken));
      addition.offset = size;
      pending += std::to_string(size) + " " + addition.name + "\n";
    }
    if (!additions.empty()) DUNLIN_TRY(replace_in_sink(own_ + "pending", pending));
    for (const Addition& addition : additions) {
      if (user_.stop.stop_requested()) return {Errc::closed, "the sink was stopped"};
      DUNLIN_TRY(append_to_file(folder_ + addition.name, addition.bytes));
    }
    DUNLIN_TRY(replace_in_sink(own_ + "cursors", journal.text()));
    ::unlink((own_ + "pending").c_str());  // if this fails, recover() removes the file
    for (const Addition& each : additions)
      written_.appended(folder_ + each.name, {each.offset, each.bytes.size()}, each.points);
    return {};
  }

  const FilesOptions options_;
  const OutputUser user_;
  const std::string folder_, own_;  // both end with a slash
  WrittenPoints written_;
  UtcMicros last_heartbeat_ = 0;
  std::shared_ptr<const series::Catalog> catalog_;  // the catalog from which the formats were made
  std::map<std::string, std::set<std::string>> tags_;
  std::map<std::string, query::ExportFormat> formats_;
  std::map<const series::Catalog::Shape*, query::ExportFormat> own_formats_;
};

}  // namespace

OutputConfig read_files(config::Table& table, Duration timeout) {
  const FilesOptions options{table.path("folder"), table.choice("format", "csv", {"csv", "line"}),
                             table.choice("compression", "gzip", {"gzip", "zstd", "none"}),
                             timeout};
  return {.connect = [options](const OutputUser& user) -> Result<std::unique_ptr<Output>> {
            return {std::make_unique<Files>(options, user)};
          },
          // Each write is compressed on its own, so fewer writes give smaller files.
          .gather = table.duration("interval", std::chrono::seconds(10)),
          .takes_tables = true,
          .keeps = OutputConfig::Keeps::any_write};
}

}  // namespace dunlin::gateway
