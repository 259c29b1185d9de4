#include "gateway/remote_server.h"

#include <algorithm>
#include <charconv>

#include "common/base/config/tree.h"
#include "common/base/net/host_port.h"
#include "common/base/os/child_program.h"
#include "common/base/os/files.h"
#include "common/query/output/format_table.h"
#include "common/security/private_file.h"
#include "gateway/curl_list.h"

namespace dunlin::gateway {

namespace {

constexpr std::string_view kRetryAfterPayload = R"({"retry_after_ms":)";

// Splits "http://a,http://b" into its URLs. Other commas belong to a URL.
std::vector<std::string> split_urls(const std::vector<std::string>& texts,
                                    const std::string& scheme) {
  std::vector<std::string> urls;
  for (std::string text : texts) {
    for (std::size_t comma; (comma = text.find("," + scheme)) != text.npos;) {
      urls.push_back(text.substr(0, comma));
      text.erase(0, comma + 1);
    }
    urls.push_back(std::move(text));
  }
  return urls;
}

// Returns the host and port of a URL as HOST:PORT, or nothing if the URL is invalid.
std::optional<std::string> address_of_url(const std::string& url) {
  const std::unique_ptr<CURLU, decltype(&curl_url_cleanup)> parsed(curl_url(), curl_url_cleanup);
  if (curl_url_set(parsed.get(), CURLUPART_URL, url.c_str(), 0) != CURLUE_OK) return std::nullopt;
  std::string address;
  for (const CURLUPart part : {CURLUPART_HOST, CURLUPART_PORT}) {
    char* text = nullptr;
    if (curl_url_get(parsed.get(), part, &text, CURLU_DEFAULT_PORT) != CURLUE_OK)
      return std::nullopt;
    const std::unique_ptr<char, decltype(&curl_free)> owner(text, curl_free);
    address.append(address.empty() ? "" : ":").append(text);
  }
  return address;
}

Errc errc_of(CURLcode code) {
  if (code == CURLE_COULDNT_CONNECT || code == CURLE_COULDNT_RESOLVE_HOST)
    return Errc::not_connected;
  if (code == CURLE_ABORTED_BY_CALLBACK) return Errc::closed;
  return code == CURLE_OPERATION_TIMEDOUT ? Errc::timeout : Errc::io;
}

}  // namespace

std::string secret_in(config::Table& table, const char* key) {
  const std::string path = table.path(key);
  if (path.empty()) return "";
  const Result<std::string> text = read_small_file(security::find_private_file(path));
  if (text.ok()) return text->substr(0, text->find_first_of("\r\n"));
  table.add_error(key, "cannot be read: " + text.error().context);
  return "";
}

RemoteServer::Handle::~Handle() {
  curl_easy_cleanup(curl);
}

RemoteServer::RemoteServer(config::Table& table, const std::string& scheme, Duration timeout,
                           const GivenSecrets& secrets)
    : username_(table.text("username")),
      password_(secrets.password.empty() ? secret_in(table, "password_file") : secrets.password),
      token_(scheme == "http" && secrets.token.empty() ? secret_in(table, "token_file")
                                                       : secrets.token),
      ca_file_(security::find_private_file(table.path("ca_file"))),
      cert_file_(security::find_private_file(table.path("cert_file"))),
      key_file_(security::find_private_file(table.path("key_file"))),
      timeout_(timeout),
      url_is_secret_(table.has("url_file")) {
  static const CURLcode initialised = curl_global_init(CURL_GLOBAL_DEFAULT);
  if (initialised != CURLE_OK) table.add_error("type", "libcurl cannot start");
  const bool plain = table.boolean("plain", false);
  const char* const key = url_is_secret_ ? "url_file" : "url";
  urls_ = split_urls(url_is_secret_ ? std::vector{secret_in(table, key)} : table.text_or_texts(key),
                     scheme);
  if (urls_.empty()) urls_.push_back(table.required_text(key));
  for (const std::string& url : urls_) {
    const std::optional<std::string> address = address_of_url(url);
    if (!address || (!url.starts_with(scheme + "://") && !url.starts_with(scheme + "s://"))) {
      table.add_error(key,
                      "should be a URL that begins with " + scheme + "s:// or " + scheme + "://");
      return;
    }
    if (HostPort::parse(*address).value_or(HostPort()).is_loopback()) continue;
    local_ = false;
    if (!plain && url.starts_with("http://"))
      table.add_error(key, "is not encrypted; use https://, or allow it with plain = true");
  }
  needs_tls_ = !plain && !local_;
  const auto is_http = [](const std::string& each) { return each.starts_with("http://"); };
  for (const char* const file : {"ca_file", "cert_file"}) {
    if (table.has(file) && std::ranges::all_of(urls_, is_http))
      table.add_error(file, "has no effect with http://; use https://");
  }
  if (!key_file_.empty() && cert_file_.empty())
    table.add_error("key_file", "has no effect without `cert_file`");
  if (!password_.empty() && username_.empty())
    table.add_error("password_file", "has no effect without `username`");
  if (!token_.empty() && !username_.empty())
    table.add_error("username", "has no effect with `token_file`; use one of the two");
}

Result<long> RemoteServer::request(const std::stop_token& stop,
                                   const std::function<void(void*)>& prepare) {
  if (handle_.curl == nullptr) handle_.curl = curl_easy_init();
  CURL* const curl = handle_.curl;
  if (curl == nullptr) return {Errc::io, "libcurl has no memory"};
  const curl_xferinfo_callback stopped = [](void* token, curl_off_t, curl_off_t, curl_off_t,
                                            curl_off_t) {
    return static_cast<const std::stop_token*>(token)->stop_requested() ? 1 : 0;
  };
  const curl_write_callback discard = [](char*, std::size_t, std::size_t n, void*) { return n; };
  curl_easy_setopt(curl, CURLOPT_URL, url().c_str());
  curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L);
  curl_easy_setopt(curl, CURLOPT_USERAGENT, "dunlin-gateway");
  curl_easy_setopt(curl, CURLOPT_TIMEOUT_MS, static_cast<long>(timeout_.count() / 1000));
  curl_easy_setopt(curl, CURLOPT_NOPROGRESS, 0L);
  curl_easy_setopt(curl, CURLOPT_XFERINFOFUNCTION, stopped);
  curl_easy_setopt(curl, CURLOPT_XFERINFODATA, &stop);
  curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, discard);
  if (local_) curl_easy_setopt(curl, CURLOPT_NOPROXY, "*");
  // The MQTT transport hides these variables from all libraries. libcurl still applies no_proxy.
  const std::string proxy = own_variable(url().substr(0, url().find(':')) + "_proxy");
  if (!proxy.empty()) curl_easy_setopt(curl, CURLOPT_PROXY, proxy.c_str());
  if (!ca_file_.empty()) curl_easy_setopt(curl, CURLOPT_CAINFO, ca_file_.c_str());
  if (!cert_file_.empty()) curl_easy_setopt(curl, CURLOPT_SSLCERT, cert_file_.c_str());
  if (!key_file_.empty()) curl_easy_setopt(curl, CURLOPT_SSLKEY, key_file_.c_str());
  if (!username_.empty()) curl_easy_setopt(curl, CURLOPT_USERNAME, username_.c_str());
  if (!password_.empty()) curl_easy_setopt(curl, CURLOPT_PASSWORD, password_.c_str());
  prepare(curl);
  const CURLcode code = curl_easy_perform(curl);
  long status = 0;
  curl_easy_getinfo(curl, CURLINFO_RESPONSE_CODE, &status);
  // If a kept connection breaks, libcurl connects again. The server may have the request already.
  long bytes_sent = 0;
  curl_easy_getinfo(curl, CURLINFO_REQUEST_SIZE, &bytes_sent);
  const bool sent_before = bytes_sent > 0 && errc_of(code) == Errc::not_connected;
  curl_easy_reset(curl);  // the options point to data of this request
  if (code == CURLE_OK) return status;
  const std::string where = url_is_secret_ ? "" : address_of_url(url()).value_or("") + ": ";
  use_next_url();
  // libcurl's detailed messages may quote the URL, which is a secret for many webhooks.
  return {sent_before ? Errc::io : errc_of(code),
          where + curl_easy_strerror(code) +
              (status < 400 ? "" : "; the server answered " + std::to_string(status))};
}

Result<RemoteServer::Answer> RemoteServer::post(const Post& post, const std::stop_token& stop) {
  std::vector<std::string> headers = post.headers;
  headers.emplace_back("Expect:");
  if (!token_.empty()) headers.push_back("Authorization: Bearer " + token_);
  const CurlList list = curl_list_of(headers);
  std::string address = url();
  if (address.ends_with('/') && post.path.starts_with('/')) address.pop_back();
  address += post.path;
  struct Received {
    std::size_t bytes_max;
    std::string body = {};
    bool too_large = false;
  } received{post.answer_bytes_max};
  const curl_write_callback keep = [](char* bytes, std::size_t, std::size_t size, void* to) {
    Received& out = *static_cast<Received*>(to);
    out.too_large = size > out.bytes_max - out.body.size();
    if (!out.too_large) out.body.append(bytes, size);
    return out.too_large ? 0 : size;
  };
  int sendings = 0;
  const curl_prereq_callback count = [](void* counter, char*, char*, int, int) {
    ++*static_cast<int*>(counter);
    return CURL_PREREQFUNC_OK;
  };
  // The end of the request resets the handle, so read the header as soon as libcurl has parsed it.
  struct Asked {
    CURL* curl = nullptr;
    curl_off_t seconds = 0;
  } asked;
  const curl_write_callback note = [](char*, std::size_t, std::size_t size, void* to) {
    Asked& out = *static_cast<Asked*>(to);
    curl_easy_getinfo(out.curl, CURLINFO_RETRY_AFTER, &out.seconds);
    return size;
  };
  const Result<long> status = request(stop, [&](CURL* curl) {
    asked.curl = curl;
    curl_easy_setopt(curl, CURLOPT_HEADERFUNCTION, note);
    curl_easy_setopt(curl, CURLOPT_HEADERDATA, &asked);
    curl_easy_setopt(curl, CURLOPT_PREREQFUNCTION, count);
    curl_easy_setopt(curl, CURLOPT_PREREQDATA, &sendings);
    curl_easy_setopt(curl, CURLOPT_URL, address.c_str());
    curl_easy_setopt(curl, CURLOPT_HTTPHEADER, list.get());
    curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE_LARGE, static_cast<curl_off_t>(post.body.size()));
    curl_easy_setopt(curl, CURLOPT_POSTFIELDS, post.body.empty() ? "" : post.body.data());
    curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, keep);
    curl_easy_setopt(curl, CURLOPT_WRITEDATA, &received);
  });
  if (received.too_large) return {Errc::too_large, "the server's answer is too long"};
  if (!status.ok()) return status.error();
  const std::chrono::seconds pause(
      std::clamp<curl_off_t>(asked.seconds, 0, kRetryAfterMax / std::chrono::seconds(1)));
  return Answer{*status, std::move(received.body), sendings > 1, pause};
}

std::string RemoteServer::excerpt(const std::string& words) const {
  std::string secrets;
  const auto add = [&](std::string_view secret) {
    if (!secret.empty()) secrets.append(std::to_string(secret.size())).append(":").append(secret);
  };
  add(password_);
  add(token_);
  for (const std::string& each : urls_) {
    for (std::string_view rest = std::string_view(each).substr(each.find("://") + 3);
         !rest.empty();) {
      const std::string_view part = rest.substr(0, rest.find_first_of(":/@?&=#"));
      add(part);
      rest.remove_prefix(std::min(part.size() + 1, rest.size()));
    }
  }
  std::string line =
      config::without_secrets(std::string_view(words).substr(0, 64 << 10), secrets).substr(0, 300);
  std::ranges::replace_if(line, [](unsigned char c) { return c < ' '; }, ' ');
  return query::printable(line.substr(0, line.find_last_not_of(' ') + 1));
}

Error refusal_of(const std::string& system, const RemoteServer::Answer& answer) {
  const std::string first_line = answer.body.substr(0, answer.body.find('\n')).substr(0, 400);
  const bool login = answer.status == 401 || answer.status == 403;
  return with_retry_pause(
      {Errc::io, system + " answered " + std::to_string(answer.status) + ": " +
                     query::printable(first_line) +
                     (login ? "; check username, password_file and the user's rights" : "")},
      answer.retry_after);
}

Error with_retry_pause(Error error, Duration pause) {
  if (pause > Duration())
    error.payload = std::string(kRetryAfterPayload) +
                    std::to_string(std::chrono::ceil<std::chrono::milliseconds>(pause).count()) +
                    "}";
  return error;
}

Duration retry_pause_of(const Error& error) {
  std::int64_t milliseconds = 0;
  const std::string& text = error.payload;
  if (text.starts_with(kRetryAfterPayload))
    std::from_chars(text.data() + kRetryAfterPayload.size(), text.data() + text.size(),
                    milliseconds);
  return std::chrono::milliseconds(milliseconds);
}

}  // namespace dunlin::gateway
