#include "common/client/node_client.h"

#include <thread>

#include "common/base/text/json.h"
#include "common/http/message.h"

namespace dunlin::client {

namespace {

constexpr auto kBusyTimeout = std::chrono::seconds(30);
constexpr std::size_t kFollowedLineBytesMax = 1 << 20;

// Percent-encodes all bytes but letters, digits and those in `kept`.
std::string encoded(std::string_view text, std::string_view kept) {
  std::string out;
  for (const char& c : text) {
    const bool plain = (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9');
    out += plain || kept.find(c) != kept.npos ? std::string(1, c)
                                              : "%" + to_hex(as_bytes(std::string_view(&c, 1)));
  }
  return out;
}

// Keeps a user's words in the target or in a header from breaking the request.
Request well_formed(Request request) {
  request.target = encoded(request.target, "-._~/?&=:,%");
  for (auto& [name, value] : request.headers) value = encoded(value, "-._~/:");
  return request;
}

nlohmann::json posted_value(const Rows& rows, const Cell& cell, const Field& field) {
  if (cell.kind == Cell::Kind::missing) return nullptr;
  if (cell.kind == Cell::Kind::text) return rows.text(cell);
  if (cell.kind == Cell::Kind::boolean) return cell.boolean;
  if (cell.kind == Cell::Kind::real) return cell.real;
  const int decimals = field.decimals + cell.decimals;
  if (decimals == 0) return cell.integer;
  return std::strtod((std::to_string(cell.integer) + "e" + std::to_string(-decimals)).c_str(),
                     nullptr);
}

}  // namespace

Error not_running(const std::string& name) {
  return {Errc::not_connected,
          name + " is not running; start it, or run `dunlin doctor` to learn why it does not start",
          kNotRunning};
}

Error no_answer(const std::string& name) {
  return {
      Errc::closed,
      name +
          " ended the connection, so a change may or may not have happened; look at the node's log",
      kNoAnswer};
}

Result<nlohmann::json> object_in(const Answer& answer) {
  nlohmann::json parsed = parse_json(answer.body);
  if (answer.status == 200 && parsed.is_object()) return parsed;
  return http::error_in(answer.status, answer.body)
      .value_or(Error{Errc::io, "another program than Dunlin answers"});
}

Result<std::string> request_body(const nlohmann::json& body) try {
  return body.dump();
} catch (const nlohmann::json::exception&) {
  return {Errc::invalid_argument, "SQL and texts must be UTF-8; pass other bytes as a blob"};
}

nlohmann::json posted_readings(const StreamSchema& schema, const Rows& rows, std::size_t first,
                               std::size_t end) {
  nlohmann::json body{{"stream", schema.name}, {"columns", {"time"}}, {"precision", "us"}};
  for (const Field& field : schema.fields) {
    body["columns"].push_back(field.name);
    const std::string places = "(" + std::to_string(field.decimals) + ")";
    body["types"].push_back(std::string(to_string(field.type)) +
                            (field.type == FieldType::decimal ? places : "") + ":" + field.unit);
  }
  for (std::size_t row = first; row < end; ++row) {
    nlohmann::json& values = body["rows"].emplace_back(nlohmann::json::array({rows.time(row)}));
    for (std::size_t i = 0; i < rows.fields(); ++i)
      values.push_back(posted_value(rows, rows.cell(row, i), schema.fields[i]));
  }
  return body;
}

std::string escaped(std::string_view text) {
  return encoded(text, "-._~");
}

Error NodeClient::refusal_in(const Answer& answer) const {
  return http::error_in(answer.status, answer.body)
      .value_or(
          Error{Errc::malformed, name_ + " answers HTTP " + std::to_string(answer.status) +
                                     " and does not seem to be a Dunlin node; check the address"});
}

Result<Answer> NodeClient::send(const Request& request, Retry retry) const {
  const auto deadline = std::chrono::steady_clock::now() + kBusyTimeout;
  while (true) {
    Answer answer;
    DUNLIN_TRY(transport_(well_formed(request), answer, [] { return true; }));
    if (answer.status / 100 == 2) return answer;
    const Error error = refusal_in(answer);
    const bool passes =
        retry == Retry::busy ? error.reason == http::kBusy : error.code == Errc::backpressure;
    if (!passes || std::chrono::steady_clock::now() > deadline) return error;
    std::this_thread::sleep_for(std::chrono::milliseconds(20));
  }
}

Result<void> NodeClient::receive(const Request& request, const TakeBody& take) const {
  const Transport taking = [&](const Request& sent, Answer& answer, const auto&) -> Result<void> {
    Result<void> taken;
    const Result<void> ended = transport_(sent, answer, [&] {
      if (answer.status == 200) taken = take(answer.body);
      return taken.ok();
    });
    return taken.ok() ? ended : taken;
  };
  DUNLIN_TRY(NodeClient(taking, name_).send(request));
  return {};
}

Result<nlohmann::json> NodeClient::call(const std::string& method, const std::string& target,
                                        const nlohmann::json& body) const {
  DUNLIN_ASSIGN(const Answer answer, send({method, target, body.is_null() ? "" : body.dump()}));
  nlohmann::json parsed = parse_json(answer.body);
  if (!parsed.is_object()) return refusal_in(answer);
  return parsed;
}

Result<void> NodeClient::follow(const Request& request, const TakeLine& take) const {
  Answer answer;
  Result<bool> wants_more = true;
  const Result<void> ended = transport_(well_formed(request), answer, [&] {
    for (std::size_t end;
         answer.status == 200 && (end = answer.body.find('\n')) != std::string::npos;) {
      wants_more = take(answer.body.substr(0, end));
      if (!wants_more.ok() || !*wants_more) return false;
      answer.body.erase(0, end + 1);
    }
    return answer.body.size() < kFollowedLineBytesMax;
  });
  DUNLIN_ASSIGN(const bool cut_off, wants_more);
  if (!cut_off) return {};
  if (answer.status == 0 && !ended.ok()) return ended;
  if (answer.status != 200) return refusal_in(answer);
  return Error{Errc::closed,
               name_ + " ended the connection, probably because it stopped; run the command again",
               kNoAnswer};
}

}  // namespace dunlin::client
