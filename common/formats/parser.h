#pragma once

#include <functional>
#include <memory>
#include <span>
#include <utility>

#include "common/base/config/table.h"
#include "common/formats/reading.h"

namespace dunlin::formats {

struct LineDialect;
struct WholeFile;

// Turns the lines of one source, such as a file or a connection, into readings. For one thread.
class Parser {
 public:
  virtual ~Parser() = default;

  struct Context {
    const std::string& stream;        // the stream of readings that name none
    std::int64_t now_us = 0;          // for relative times
    const WholeFile* file = nullptr;  // set if the source is a file
  };
  // Returns the readings that this line completes. They stay valid until the next call. After the
  // error `config` the source does not fit the settings; after others the next line may follow.
  virtual Result<std::span<Reading>> parse(std::string_view line, const Context& context) = 0;
  virtual bool reads_now() const { return false; }  // whether parse() needs Context::now_us
  // Returns null unless parse() does nothing but call parse_line() with this dialect.
  virtual const LineDialect* line_dialect() const { return nullptr; }
  // Call it at the end of the source. Returns an error if the source was incomplete.
  virtual Result<void> finish() { return {}; }
  // Returns, once, the error of earlier lines that the last parse() has given up.
  std::optional<Error> take_dropped() { return std::exchange(dropped_, std::nullopt); }

  // Serves as LineSplitter::CsvDelimiter.
  virtual std::optional<char> csv_delimiter(std::string_view /*line*/, bool /*continues*/) const {
    return std::nullopt;
  }
  // Given the first line of the next file, returns whether that file needs this parser's state.
  virtual bool goes_on(std::string_view /*line*/) { return false; }

 protected:
  std::optional<Error> dropped_;
};

// A format with its settings. Thread-safe.
struct DataFormat {
  // How the bytes arrive. It changes only the defaults of `header` and `time`, and
  // `whole_messages`.
  enum class Source { lines, file, messages };

  // Reads the settings of the format `name`, which must be one of names(). Reports invalid ones
  // through table.add_error(). docs/reference/configuration.md describes the keys.
  static DataFormat from(config::Table& table, const std::string& name, Source source);
  static std::vector<std::string> names();

  std::function<std::unique_ptr<Parser>()> make_parser;
  bool names_streams = false;   // each reading names its stream
  bool whole_messages = false;  // the parser takes a whole message in place of a line
  // The settings that change the times of readings. A file is read again if one of them changes.
  std::vector<std::string> time_settings = {};
  std::string encoding = {};  // of the source, for a TextDecoder; parsers take UTF-8
};

}  // namespace dunlin::formats
