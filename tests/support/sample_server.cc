#include "tests/support/sample_server.h"

#include "common/base/os/files.h"
#include "dunlin/bytes.h"
#include "tests/support/eventually.h"
#include "tests/support/http_client.h"
#include "tests/support/snapshot.h"

namespace dunlin::test {

std::string SampleServer::sink_keys() const {
  const std::string api = "\"http://127.0.0.1:" + std::to_string(port_) + "/api/v1/";
  return "type = \"prometheus\"\nurl = " + api + "write\"\nquery.url = " + api + "query\"\n" +
         options.more_keys;
}

Result<void> SampleServer::start() {
  if (process_.running()) return {};
  if (!find_program(options.program))
    return {Errc::not_found, options.program + " is not installed"};
  const std::string address = "127.0.0.1:" + std::to_string(port_), data = folder_.file("data");
  std::vector<std::string> args{"-httpListenAddr=" + address, "-storageDataPath=" + data,
                                "-dedup.minScrapeInterval=1ms"};
  if (options.program == "prometheus") {
    const std::string file = folder_.write(
        "prometheus.yml", "storage: {tsdb: {out_of_order_time_window: " + options.window + "}}\n");
    args = {"--web.listen-address=" + address, "--storage.tsdb.path=" + data,
            "--config.file=" + file, "--web.enable-remote-write-receiver"};
  }
  DUNLIN_ASSIGN(process_, ChildProcess::start({.program = options.program,
                                               .args = args,
                                               .output_file = folder_.file("log")}));
  const auto ready = [&] { return series("up").is_array(); };
  if (eventually([&] { return !process_.running() || ready(); }, std::chrono::seconds(60)) &&
      ready())
    return {};
  const Result<std::string> log = read_small_file(folder_.file("log"));
  return {Errc::io, options.program + " did not start:\n" + (log.ok() ? *log : "")};
}

void SampleServer::kill(std::uint64_t) {
  process_.kill(SIGKILL);
  process_.wait(std::chrono::seconds(30));
}

Result<void> SampleServer::backup() {
  return copy_snapshot(folder_.file("data"), folder_.file("backup"), {&process_});
}

Result<void> SampleServer::restore() {
  kill(0);
  DUNLIN_TRY(copy_snapshot(folder_.file("backup"), folder_.file("data")));
  return start();
}

nlohmann::json SampleServer::series(const std::string& selector) const {
  std::string path = "/api/v1/query?nocache=1&query=";
  for (const char c : selector + "[7d]") path += "%" + to_hex(as_bytes({&c, 1}));
  const Result<HttpReply> reply = http_get(port_, path);
  if (!reply.ok() || reply->status != 200) return nullptr;
  nlohmann::json answer = nlohmann::json::parse(reply->body, nullptr, false);
  return answer.is_object() ? answer["data"]["result"] : nlohmann::json();
}

Result<std::vector<std::int64_t>> SampleServer::numbers() {
  const nlohmann::json found = series(R"(dunlin_reading{stream="air",field="n"})");
  if (!found.is_array()) return {Errc::io, options.program + " does not answer"};
  std::vector<std::int64_t> numbers;
  for (const nlohmann::json& one : found) {
    for (const nlohmann::json& sample : one["values"])
      numbers.push_back(std::stoll(sample[1].get<std::string>()));
  }
  return numbers;
}

}  // namespace dunlin::test
