#pragma once

#include <fcntl.h>
#include <unistd.h>

#include <fstream>
#include <string>

#include "common/base/telemetry/log.h"
#include "tests/support/temp_dir.h"

namespace dunlin::test {

// Sends the log lines of this process to a file while the object lives.
class LogFile {
 public:
  LogFile() { telemetry::set_output(output_); }
  ~LogFile() {
    telemetry::set_output(STDERR_FILENO);
    ::close(output_);
  }
  LogFile(const LogFile&) = delete;
  LogFile& operator=(const LogFile&) = delete;

  // Returns the number of lines that contain `text`.
  int said(const std::string& text) const {
    std::ifstream file(folder_.file("log"));
    int count = 0;
    for (std::string line; std::getline(file, line);) count += line.find(text) != line.npos ? 1 : 0;
    return count;
  }

 private:
  TempDir folder_;
  int output_ =
      ::open(folder_.file("log").c_str(), O_CREAT | O_WRONLY | O_APPEND | O_CLOEXEC, 0600);
};

}  // namespace dunlin::test
