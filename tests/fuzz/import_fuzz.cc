// Fuzzes the readers of `dunlin reading import`. Whatever they send must be whole lines that split
// again.
#include <sys/mman.h>
#include <unistd.h>

#include "cli/import/import_lines.h"
#include "cli/import/point_line.h"
#include "tests/fuzz/fuzz.h"

void dunlin::fuzz::take(ByteView input) {
  const FileDescriptor memory(::memfd_create("import", 0));
  DUNLIN_CHECK(::write(memory.get(), input.data(), input.size()) == std::ssize(input));
  const auto file = cli::InputFile::open("/proc/self/fd/" + std::to_string(memory.get()));
  if (!file.ok()) return;
  const cli::FileFormat format = cli::format_of_file((*file)->peek().value());
  if (format == cli::FileFormat::csv || format == cli::FileFormat::json) return;
  const auto post = [](const cli::Destination::Batch& batch) {
    cli::LineCounts counts;
    cli::PointLine line;
    for (auto rest = std::string_view(batch.body).substr(2); !rest.empty(); ++counts.stored) {
      rest.remove_prefix(cli::split_point_line(rest, line).value());
      DUNLIN_CHECK(line.time.has_value());
    }
    return Result<cli::LineCounts>(counts);
  };
  const bool names_none = format == cli::FileFormat::annotated_csv;
  cli::LineReport report;
  (void)cli::import_lines(**file, {format, names_none ? "home" : ""}, {post}, report);
  DUNLIN_CHECK(report.counts.known == 0);
}
