// POST /v1/segments, through which `dunlin node import` delivers segments without the broker.
#include "gateway/feature.h"
#include "common/base/text/json.h"
#include "common/http/json_text.h"
#include "common/node/local_socket.h"
#include "common/node/node.h"

namespace dunlin::gateway {

namespace {

Result<bool> import_posted(node::ChangeLog& log, const http::Request& request) {
  const auto body = parse_json(request.body);
  DUNLIN_ASSIGN(Bytes segment, from_hex(text_of(body, "segment")));
  DUNLIN_ASSIGN(Bytes certificate, from_hex(text_of(body, "certificate")));
  const Result<bool> stored = log.import_segment(std::move(segment), std::move(certificate));
  if (stored.ok() || stored.error().code == Errc::closed ||
      stored.error().code == Errc::storage_full)
    return stored;
  return Error{stored.error().code, stored.error().context, node::kSegmentRefused};
}

}  // namespace

Feature segment_import_feature(config::Table&) {
  return {.start = [](Context& context) {
    const auto one_at_a_time = std::make_shared<std::mutex>();
    context.route(
        "POST", "/v1/segments", Permission::write,
        [&context, one_at_a_time](const http::Request& request) {
          const std::lock_guard lock(*one_at_a_time);
          const Result<bool> stored = import_posted(context.change_log(), request);
          if (!stored.ok()) return http::problem(stored.error());
          return http::Response{.body = nlohmann::json{{"stored", *stored}}.dump() + "\n"};
        });
    return Result<void>();
  }};
}

}  // namespace dunlin::gateway
