// The channels that use libcurl: webhooks and mail.
#include <algorithm>
#include <cstdio>
#include <ctime>

#include "common/base/text/json.h"
#include "gateway/curl_list.h"
#include "gateway/remote_server.h"
#include "gateway/rules/channel.h"
#include "gateway/rules/wording.h"

namespace dunlin::gateway {

namespace {

// Discord has the pause in its body, too. Its header has been in milliseconds, so the shorter
// counts.
Duration pause_asked_in(const RemoteServer::Answer& answer) {
  constexpr std::size_t kBodyBytesMax = 4096;
  if (answer.status != 429 || answer.body.size() > kBodyBytesMax) return answer.retry_after;
  const nlohmann::json body = parse_json(answer.body);
  const auto found = body.find("retry_after");
  if (found == body.end() || !found->is_number() || found->get<double>() <= 0)
    return answer.retry_after;
  const std::chrono::duration<double> asked(found->get<double>());
  const Duration longest = answer.retry_after > Duration() ? answer.retry_after : kRetryAfterMax;
  return asked < longest ? std::chrono::ceil<Duration>(asked) : longest;
}

class WebhookChannel final : public Channel {
 public:
  WebhookChannel(config::Table& table, Duration timeout, const GivenSecrets& secrets)
      : destination_(table, "http", timeout, secrets) {}

  Result<void> deliver(const Message& message, const std::stop_token& stop) override {
    const RemoteServer::Post post{.headers = message.headers, .body = message.body};
    DUNLIN_ASSIGN(const RemoteServer::Answer answer, destination_.post(post, stop));
    if (answer.status / 100 == 2) return {};
    reply_ = destination_.excerpt(answer.body);
    const Duration pause = pause_asked_in(answer);
    const char* const reason = answer.status == 429 || pause > Duration()    ? kChannelLimits
                               : answer.status == 408 || answer.status > 500 ? ""
                                                                             : kChannelRefuses;
    return with_retry_pause(
        {Errc::io, "the server answered " + std::to_string(answer.status), reason}, pause);
  }

 private:
  RemoteServer destination_;
};

bool is_mail_address(const std::string& text) {
  const auto unfit = [](unsigned char c) { return c <= ' ' || c > '~' || c == '<' || c == '>'; };
  return text.find('@', 1) < text.size() - 1 && std::ranges::none_of(text, unfit);
}

// Returns a plain text as it is, and any other as encoded words of RFC 2047.
std::string mail_header_text(const std::string& text) {
  const auto is_plain = [](unsigned char c) { return c >= ' ' && c <= '~'; };
  if (std::ranges::all_of(text, is_plain) && text.find("=?") == text.npos) return text;
  std::string words = "=?utf-8?Q?";
  std::size_t bytes = 0;
  for (const char c : text) {
    // A line has at most 76 columns, and a word must not end inside a character.
    if (++bytes > 15 && (c & 0xc0) != 0x80) {
      words += "?=\r\n =?utf-8?Q?";
      bytes = 1;
    }
    char code[4];
    std::snprintf(code, sizeof code, "=%02X", static_cast<unsigned char>(c));
    words += code;
  }
  return words + "?=";
}

class MailChannel final : public Channel {
 public:
  MailChannel(config::Table& table, Duration timeout, const GivenSecrets& secrets)
      : destination_(table, "smtp", timeout, secrets),
        timeout_(timeout),
        from_(table.required_text("from")),
        to_(table.text_or_texts("to")) {
    if (!from_.empty() && !is_mail_address(from_))
      table.add_error("from", "should be an address, such as dunlin@example.org");
    if (to_.empty() || !std::ranges::all_of(to_, is_mail_address))
      table.add_error("to", "should be one or more addresses, such as ops@example.org");
  }

  Result<void> deliver(const Message& message, const std::stop_token& stop) override {
    std::string code;
    Result<void> sent = submit(message, false, code, stop);
    if (sent.ok()) return sent;
    // One dead mailbox must not keep an alarm from the others.
    if (to_.size() > 1 && code.starts_with("55")) {
      const std::string first_reply = reply_, first_code = code;
      sent = submit(message, true, code, stop);
      if (sent.ok()) {
        reply_ = first_reply;
        return Error{Errc::io, "the server refused a recipient with " + first_code,
                     kChannelReachesSome};
      }
    }
    // SMTP has no code of its own for a limit. Servers use those of any passing failure.
    const char* const reason = code.starts_with('4')   ? kChannelLimits
                               : code.starts_with('5') ? kChannelRefuses
                                                       : "";
    return Error{sent.error().code, sent.error().context, reason};
  }

 private:
  // With `to_some`, one recipient is enough. `code` gets the server's last refusal, such as "550".
  Result<void> submit(const Message& message, bool to_some, std::string& code,
                      const std::stop_token& stop) {
    const CurlList recipients = curl_list_of(to_), headers = curl_list_of(headers_of(message));
    const std::string body =
        message.text + "\r\n" + (message.link.empty() ? "" : "\r\n" + message.link + "\r\n");
    struct Refusal {
      std::string code, words;
    } refusal;
    const curl_write_callback hear = [](char* line, std::size_t, std::size_t size, void* to) {
      Refusal& heard = *static_cast<Refusal*>(to);
      if (size <= 4 || (line[0] != '4' && line[0] != '5')) return size;
      if (std::all_of(line, line + 3, [](char c) { return c >= '0' && c <= '9'; }))
        heard.code.assign(line, 3);
      if (heard.words.size() < 4096) heard.words.append(line + 4, size - 4);
      return size;
    };
    std::unique_ptr<curl_mime, decltype(&curl_mime_free)> mime(nullptr, curl_mime_free);
    const auto prepare = [&](CURL* curl) {
      mime.reset(curl_mime_init(curl));
      curl_mimepart* const part = curl_mime_addpart(mime.get());
      curl_mime_data(part, body.data(), body.size());
      curl_mime_type(part, "text/plain; charset=utf-8");
      curl_mime_encoder(part, "quoted-printable");
      curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, hear);
      curl_easy_setopt(curl, CURLOPT_HEADERDATA, &refusal);
      curl_easy_setopt(curl, CURLOPT_MIMEPOST, mime.get());
      curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers.get());
      curl_easy_setopt(curl, CURLOPT_MAIL_FROM, from_.c_str());
      curl_easy_setopt(curl, CURLOPT_MAIL_RCPT, recipients.get());
      curl_easy_setopt(curl, CURLOPT_MAIL_RCPT_ALLLOWFAILS, to_some ? 1L : 0L);
      // The time limit of the request does not cover the answer to QUIT.
      curl_easy_setopt(
          curl, CURLOPT_SERVER_RESPONSE_TIMEOUT,
          static_cast<long>(std::chrono::ceil<std::chrono::seconds>(timeout_).count()));
      // Close the connection right after the mail. Closing it later would wait for the server, and
      // so delay the gateway's shutdown.
      curl_easy_setopt(curl, CURLOPT_FORBID_REUSE, 1L);
      const long tls = destination_.needs_tls() ? CURLUSESSL_ALL : CURLUSESSL_TRY;
      if (!destination_.local()) curl_easy_setopt(curl, CURLOPT_USE_SSL, tls);
    };
    const Result<long> status = destination_.request(stop, prepare);
    if (status.ok()) return {};
    code = refusal.code;
    reply_ = destination_.excerpt(refusal.words);
    return status.error();
  }

  std::vector<std::string> headers_of(const Message& message) const {
    std::string to;
    for (const std::string& address : to_) to += (to.empty() ? "" : ",\r\n ") + address;
    const std::time_t now = std::time(nullptr);
    std::tm parts{};
    char date[64] = "";
    std::strftime(date, sizeof date, "Date: %a, %d %b %Y %H:%M:%S +0000", gmtime_r(&now, &parts));
    return {date,
            "From: " + from_,
            "To: " + to,
            "Subject: " + mail_header_text(cut_to(message.title, 200)),
            "Message-ID: <" + message.id + from_.substr(from_.rfind('@')) + ">",
            "Auto-Submitted: auto-generated"};
  }

  RemoteServer destination_;
  const Duration timeout_;
  const std::string from_;
  const std::vector<std::string> to_;
};

}  // namespace

std::shared_ptr<Channel> make_webhook_channel(config::Table& table, Duration timeout,
                                              const GivenSecrets& secrets) {
  return std::make_shared<WebhookChannel>(table, timeout, secrets);
}

std::shared_ptr<Channel> make_mail_channel(config::Table& table, Duration timeout,
                                           const GivenSecrets& secrets) {
  return std::make_shared<MailChannel>(table, timeout, secrets);
}

}  // namespace dunlin::gateway
