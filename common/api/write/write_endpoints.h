#pragma once

#include <mutex>

#include "common/api/auth/recent_writers.h"
#include "common/api/write/import_receipts.h"
#include "common/api/write/posted_body.h"
#include "common/feature/context.h"
#include "common/series/retention.h"

namespace dunlin::api {

// Takes readings: POST /v1/readings, and InfluxDB's /write, /api/v2/write and /api/v3/write_lp with
// /ping and /health (docs/reference/http.md, "Writing readings"). Answers when the readings are
// durable. Requests wait for that without a thread, and share their commits. A small request needs
// no handler thread either. Thread-safe. This object must outlive the servers.
class WriteEndpoints {
 public:
  // `refused` learns of each writer's outcome, and must outlive this object.
  WriteEndpoints(feature::Context& context, RecentWriters& refused);

  std::vector<feature::Route> routes();
  static bool is_upload(const http::Request& request);  // for http::ServerOptions
  // Returns whether the head of a request makes it an http::Request::quick. Never blocks.
  bool is_quick(const http::Request& request);

 private:
  enum class Api { own, influx, influx3 };
  struct Sender {
    Sender(Api its_api, const http::Request& request)
        : api(its_api),
          client(request),
          on_socket(request.client_user.has_value()),
          flushes(api != Api::own || request.header("dunlin-flush") != "false") {}
    Api api;
    WritingClient client;
    bool on_socket;  // there the person who runs a command sees its errors
    bool flushes;    // the answer waits until the readings are durable
  };
  struct Upload;

  Result<std::string> database_of(const http::Request& request);
  http::Response begin_import(const http::Request& request);
  http::Response write(const http::Request& request);
  http::Response post(const http::Request& request);
  // Returns the response for an error of a whole request, and notes the writer for the status.
  http::Response refuse(const Sender& sender, const Error& error, int status = 0);
  http::Response receive(const Sender& sender, const http::Request& request,
                         PostedBody::Options options, const std::string& receipt = {});
  http::Response finish(const Sender& sender, const PostedBody& body, const Result<void>& fed,
                        const std::string& receipt);
  std::optional<http::Response> take_piece(Upload& upload, std::string_view piece, bool last);
  void note_faults(const Sender& sender, const PostedBody::Counts& counts);
  http::Response answer_after_flush(Api api, http::Response response, ImportReceipt receipt);
  Result<series::RetentionWatch::Rules> policies(const http::Request& request);
  void add_problem(feature::Status& status);

  feature::Context& context_;
  RecentWriters& refused_writers_;
  series::RetentionWatch retention_{context_.log_path()};
  std::mutex mutex_;
  series::RetentionWatch::Rules policies_;  // as of Context::tables_version in the next member
  std::uint64_t policies_version_ = 0;
  std::uint64_t refused_ = 0;     // lines since the start
  std::string misdating_writer_;  // the last one whose clock seemed to be ahead
  Instant misdated_at_{};
  std::string last_refusal_;
  bool refused_all_ = false;  // as in PostedBody::Counts, of the last refusal
  Recurrence refusals_;
};

}  // namespace dunlin::api
