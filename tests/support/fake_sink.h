#pragma once

#include <algorithm>
#include <cstdio>
#include <functional>
#include <map>
#include <mutex>
#include <string>
#include <thread>
#include <utility>
#include <vector>

#include "common/base/config/table.h"
#include "common/inputs/input.h"
#include "dunlin/result.h"

namespace dunlin::test {

// Stores the readings of drivers. Set `refuse` to make append() return an error.
class FakeSink : public inputs::InputSink {
 public:
  struct Batch {
    StreamSchema schema;
    Rows rows;
    bool provisional = false;
  };
  struct Report {
    std::string where;
    Error error;
    std::uint64_t times = 1;
  };

  ingest::Stamp now() override {
    const std::lock_guard lock(mutex_);
    return stamp_;
  }
  Result<void> append(const StreamSchema& schema, Rows rows, bool provisional) override {
    std::function<Result<void>(const StreamSchema&)> refuse;
    {
      const std::lock_guard lock(mutex_);
      refuse = refuse_;
    }
    // Call the test's callback before taking the lock, because the callback may block.
    if (refuse) DUNLIN_TRY(refuse(schema));
    const std::lock_guard lock(mutex_);
    if (!rows.source().empty()) positions_[rows.source()] = rows.reached(rows.size() - 1);
    batches_.push_back({schema, std::move(rows), provisional});
    return {};
  }
  Result<void> append_new(const StreamSchema& schema, Rows rows) override {
    const std::vector<std::string> known = lines();
    const Batch batch{schema, std::move(rows)};
    Rows fresh(batch.rows.fields());
    for (std::size_t row = 0; row < batch.rows.size(); ++row) {
      if (std::find(known.begin(), known.end(), line(batch, row)) != known.end()) continue;
      fresh.add_row(batch.rows, row);
      fresh.reached(batch.rows.source(), batch.rows.reached(row));
    }
    return fresh.empty() ? Result<void>() : append(schema, std::move(fresh), false);
  }
  Result<SourcePosition> position(const std::string& source) override {
    const std::lock_guard lock(mutex_);
    return positions_[source];
  }
  void report(const std::string& where, const Error& error, std::uint64_t times) override {
    const std::lock_guard lock(mutex_);
    reports_.push_back({where, error, times});
  }
  void waiting(std::optional<std::chrono::microseconds>) override {}

  void set_now(ingest::Stamp stamp) {
    const std::lock_guard lock(mutex_);
    stamp_ = stamp;
  }
  void set_refuse(std::function<Result<void>(const StreamSchema&)> refuse) {
    const std::lock_guard lock(mutex_);
    refuse_ = std::move(refuse);
  }
  std::vector<Batch> batches() const {
    const std::lock_guard lock(mutex_);
    return batches_;
  }
  std::vector<Report> reports() const {
    const std::lock_guard lock(mutex_);
    return reports_;
  }
  std::size_t rows() const {
    std::size_t n = 0;
    for (const Batch& batch : batches()) n += batch.rows.size();
    return n;
  }
  // Returns rows as "stream time field=value ...", without missing values, for short expectations.
  std::vector<std::string> lines() const {
    std::vector<std::string> out;
    for (const Batch& batch : batches()) {
      for (std::size_t row = 0; row < batch.rows.size(); ++row) out.push_back(line(batch, row));
    }
    return out;
  }

 private:
  static std::string line(const Batch& batch, std::size_t row) {
    std::string out = batch.schema.name + " " + std::to_string(batch.rows.time(row));
    for (std::size_t i = 0; i < batch.rows.fields(); ++i) {
      const Cell& cell = batch.rows.cell(row, i);
      if (cell.kind == Cell::Kind::missing) continue;
      out += " " + batch.schema.fields[i].name + "=";
      switch (cell.kind) {
        case Cell::Kind::missing:
          break;
        case Cell::Kind::integer:
          out += integer_text(cell);
          break;
        case Cell::Kind::real:
          out += real_text(cell.real);
          break;
        case Cell::Kind::boolean:
          out += cell.boolean ? "true" : "false";
          break;
        case Cell::Kind::text:
          out += "'" + std::string(batch.rows.text(cell)) + "'";
          break;
      }
    }
    return out;
  }
  // Formats an integer cell, inserting a decimal point if `cell.decimals` is positive.
  static std::string integer_text(const Cell& cell) {
    std::string digits = std::to_string(cell.integer);
    if (cell.decimals <= 0) return digits;
    const auto places = static_cast<std::size_t>(cell.decimals);
    const std::size_t sign = cell.integer < 0 ? 1 : 0;
    while (digits.size() - sign <= places) digits.insert(sign, 1, '0');
    return digits.insert(digits.size() - places, 1, '.');
  }
  static std::string real_text(double value) {
    char buffer[40];
    std::snprintf(buffer, sizeof buffer, "%g", value);
    return buffer;
  }

  mutable std::mutex mutex_;
  ingest::Stamp stamp_{1'700'000'000'000'000, false};
  std::function<Result<void>(const StreamSchema&)> refuse_;
  std::vector<Batch> batches_;
  std::map<std::string, SourcePosition> positions_;
  std::vector<Report> reports_;
};

// Makes an input from the TOML of one [[input]] and runs it on a thread until it ends or stop() is
// called.
class InputRun {
 public:
  InputRun(FakeSink& sink, std::unique_ptr<inputs::Input> input) : input_(std::move(input)) {
    thread_ = std::jthread(
        [this, &sink](std::stop_token stop) { result_ = input_->run(sink, std::move(stop)); });
  }
  Result<void> stop() {
    thread_.request_stop();
    return wait();
  }
  // Waits for the end of the input and returns its result.
  Result<void> wait() {
    if (thread_.joinable()) thread_.join();
    return result_;
  }

 private:
  std::unique_ptr<inputs::Input> input_;
  Result<void> result_;
  std::jthread thread_;
};

// The result of parsing an [[input]]: either the input, or the configuration errors that `check`
// reports.
struct MadeInput {
  std::unique_ptr<inputs::Input> input;
  std::vector<std::string> errors;
};
inline MadeInput make_input(const std::string& body) {
  auto document = config::Document::parse("[[input]]\n" + body, "test.toml", {});
  if (!document.ok()) return {nullptr, {document.error().message()}};
  MadeInput made;
  auto tables = document->root().tables("input");
  auto input = inputs::make_input(tables.at(0));
  if (input.ok()) made.input = std::move(input).value();
  made.errors = document->errors();
  return made;
}

}  // namespace dunlin::test
