// The channels that use libcurl: webhooks and mail.
#include <curl/curl.h>

#include <algorithm>
#include <ctime>

#include "common/base/files.h"
#include "common/base/host_port.h"
#include "common/security/private_file.h"
#include "gateway/rules/channel.h"

namespace dunlin::gateway {

namespace {

struct CurlFree {
  void operator()(CURL* curl) const { curl_easy_cleanup(curl); }
  void operator()(CURLU* url) const { curl_url_cleanup(url); }
  void operator()(curl_slist* list) const { curl_slist_free_all(list); }
};
using CurlList = std::unique_ptr<curl_slist, CurlFree>;

CurlList list_of(const std::vector<std::string>& texts) {
  curl_slist* list = nullptr;
  for (const std::string& text : texts) list = curl_slist_append(list, text.c_str());
  return CurlList(list);
}

// Reads the first line of the file that `key` names. Returns "" if the key is absent.
std::string secret_in(config::Table& table, const char* key) {
  const std::string path = table.path(key);
  if (path.empty()) return "";
  const Result<std::string> text = read_small_file(security::find_private_file(path));
  if (text.ok()) return text->substr(0, text->find_first_of("\r\n"));
  table.mistake(key, "cannot be read: " + text.error().context);
  return "";
}

// The server of a channel, and how to sign in there.
struct Destination {
  // `scheme` is "http" or "smtp". The URL may also have that scheme with an "s".
  Destination(config::Table& table, const std::string& scheme, Duration timeout);

  // Runs one request, whose other options `prepare` sets. Returns the server's last status code.
  Result<long> request(const std::stop_token& stop, const std::function<void(CURL*)>& prepare);

  std::string url, username, password, ca_file;
  Duration patience;
  bool local = false;                      // the server is on this machine
  bool needs_tls = true;                   // false for this machine, and with plain = true
  std::unique_ptr<CURL, CurlFree> handle;  // keeps the connection between requests
};

Destination::Destination(config::Table& table, const std::string& scheme, Duration timeout)
    : url(table.has("url_file") ? secret_in(table, "url_file") : table.required_text("url")),
      username(table.text("username")),
      password(secret_in(table, "password_file")),
      ca_file(security::find_private_file(table.path("ca_file"))),
      patience(timeout) {
  static const CURLcode initialised = curl_global_init(CURL_GLOBAL_DEFAULT);
  if (initialised != CURLE_OK) table.mistake("type", "libcurl cannot start");
  const bool plain = table.boolean("plain", false);
  const char* const key = table.has("url_file") ? "url_file" : "url";
  const std::unique_ptr<CURLU, CurlFree> parsed(curl_url());
  char* host = nullptr;
  if ((!url.starts_with(scheme + "://") && !url.starts_with(scheme + "s://")) ||
      curl_url_set(parsed.get(), CURLUPART_URL, url.c_str(), 0) != CURLUE_OK ||
      curl_url_get(parsed.get(), CURLUPART_HOST, &host, 0) != CURLUE_OK) {
    table.mistake(key, "should be a URL that begins with " + scheme + "s:// or " + scheme + "://");
    return;
  }
  local = HostPort::parse(host).value_or(HostPort()).is_loopback();
  needs_tls = !plain && !local;
  curl_free(host);
  if (needs_tls && url.starts_with("http://"))
    table.mistake(key, "is not encrypted; use https://, or allow it with plain = true");
}

Result<long> Destination::request(const std::stop_token& stop,
                                  const std::function<void(CURL*)>& prepare) {
  if (handle == nullptr) handle.reset(curl_easy_init());
  CURL* const curl = handle.get();
  if (curl == nullptr) return {Errc::io, "libcurl has no memory"};
  const curl_xferinfo_callback stopped = [](void* token, curl_off_t, curl_off_t, curl_off_t,
                                            curl_off_t) {
    return static_cast<const std::stop_token*>(token)->stop_requested() ? 1 : 0;
  };
  const curl_write_callback discard = [](char*, std::size_t, std::size_t n, void*) { return n; };
  curl_easy_setopt(curl, CURLOPT_URL, url.c_str());
  curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, static_cast<long>(patience.count() / 1000));
  curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
  curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, stopped);
  curl_easy_setopt(curl, CURLOPT_XFERINFODATA, &stop);
  curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, discard);
  if (local) curl_easy_setopt(curl, CURLOPT_NOPROXY, "*");
  if (!ca_file.empty()) curl_easy_setopt(curl, CURLOPT_CAINFO, ca_file.c_str());
  if (!username.empty()) curl_easy_setopt(curl, CURLOPT_USERNAME, username.c_str());
  if (!password.empty()) curl_easy_setopt(curl, CURLOPT_PASSWORD, password.c_str());
  prepare(curl);
  const CURLcode code = curl_easy_perform(curl);
  long status = 0;
  curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
  curl_easy_reset(curl);  // the options point to data of this request
  if (code == CURLE_OK) return status;
  // libcurl's detailed messages may quote the URL, which is a secret for many webhooks.
  return {code == CURLE_OPERATION_TIMEDOUT ? Errc::timeout : Errc::io,
          curl_easy_strerror(code) +
              (status < 400 ? "" : "; the server answered " + std::to_string(status))};
}

class WebhookChannel final : public Channel {
 public:
  WebhookChannel(config::Table& table, Duration timeout)
      : destination_(table, "http", timeout), token_(secret_in(table, "token_file")) {}

  Result<void> deliver(const Message& message, const std::stop_token& stop) override {
    std::vector<std::string> headers{"Content-Type: application/json",
                                     "Expect:", "Idempotency-Key: " + message.id};
    if (!token_.empty()) headers.push_back("Authorization: Bearer " + token_);
    const CurlList list = list_of(headers);
    const auto prepare = [&](CURL* curl) {
      curl_easy_setopt(curl, CURLOPT_HTTPHEADER, list.get());
      curl_easy_setopt(curl, CURLOPT_USERAGENT, "dunlin-gateway");
      curl_easy_setopt(curl, CURLOPT_POSTFIELDS, message.json.c_str());
    };
    DUNLIN_ASSIGN(const long status, destination_.request(stop, prepare));
    if (status / 100 == 2) return {};
    return {Errc::io, "the server answered " + std::to_string(status)};
  }

 private:
  Destination destination_;
  const std::string token_;
};

bool is_mail_address(const std::string& text) {
  const auto unfit = [](unsigned char c) { return c <= ' ' || c > '~' || c == '<' || c == '>'; };
  return text.find('@', 1) < text.size() - 1 && std::ranges::none_of(text, unfit);
}

class MailChannel final : public Channel {
 public:
  MailChannel(config::Table& table, Duration timeout)
      : destination_(table, "smtp", timeout),
        from_(table.required_text("from")),
        to_(table.text_or_texts("to")) {
    if (!from_.empty() && !is_mail_address(from_))
      table.mistake("from", "should be an address, such as dunlin@example.org");
    if (to_.empty() || !std::ranges::all_of(to_, is_mail_address))
      table.mistake("to", "should be one or more addresses, such as ops@example.org");
  }

  Result<void> deliver(const Message& message, const std::stop_token& stop) override {
    const CurlList recipients = list_of(to_), headers = list_of(headers_of(message));
    const std::string body = message.text + "\r\n";
    std::unique_ptr<curl_mime, decltype(&curl_mime_free)> mime(nullptr, curl_mime_free);
    const auto prepare = [&](CURL* curl) {
      mime.reset(curl_mime_init(curl));
      curl_mimepart* const part = curl_mime_addpart(mime.get());
      curl_mime_data(part, body.data(), body.size());
      curl_mime_type(part, "text/plain; charset=utf-8");
      curl_mime_encoder(part, "quoted-printable");
      curl_easy_setopt(curl, CURLOPT_MIMEPOST, mime.get());
      curl_easy_setopt(curl, CURLOPT_HTTPHEADER, headers.get());
      curl_easy_setopt(curl, CURLOPT_MAIL_FROM, from_.c_str());
      curl_easy_setopt(curl, CURLOPT_MAIL_RCPT, recipients.get());
      // Closing an idle connection later would wait for the server, and delay the gateway's stop.
      curl_easy_setopt(curl, CURLOPT_FORBID_REUSE, 1L);
      const long tls = destination_.needs_tls ? CURLUSESSL_ALL : CURLUSESSL_TRY;
      if (!destination_.local) curl_easy_setopt(curl, CURLOPT_USE_SSL, tls);
    };
    DUNLIN_TRY(destination_.request(stop, prepare));
    return {};
  }

 private:
  std::vector<std::string> headers_of(const Message& message) const {
    std::string subject =
        message.text.substr(0, std::min<std::size_t>(message.text.find(": "), 200));
    std::ranges::replace_if(
        subject, [](unsigned char c) { return c < ' ' || c > '~'; }, '?');
    std::string to;
    for (const std::string& address : to_) to += (to.empty() ? "" : ",\r\n ") + address;
    const std::time_t now = std::time(nullptr);
    std::tm parts{};
    char date[64] = "";
    std::strftime(date, sizeof date, "Date: %a, %d %b %Y %H:%M:%S +0000", gmtime_r(&now, &parts));
    return {date,
            "From: " + from_,
            "To: " + to,
            "Subject: " + subject,
            "Message-ID: <" + message.id + from_.substr(from_.rfind('@')) + ">",
            "Auto-Submitted: auto-generated"};
  }

  Destination destination_;
  const std::string from_;
  const std::vector<std::string> to_;
};

}  // namespace

std::shared_ptr<Channel> make_webhook_channel(config::Table& table, Duration timeout) {
  return std::make_shared<WebhookChannel>(table, timeout);
}

std::shared_ptr<Channel> make_mail_channel(config::Table& table, Duration timeout) {
  return std::make_shared<MailChannel>(table, timeout);
}

}  // namespace dunlin::gateway
