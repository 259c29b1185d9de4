#pragma once

#include <netinet/in.h>
#include <poll.h>
#include <sys/socket.h>

#include <atomic>
#include <mutex>
#include <nlohmann/json.hpp>
#include <thread>

#include "common/base/check.h"
#include "common/http/server.h"

namespace dunlin::test {

// An HTTP server that collects the alerts of a webhook.
class Webhook {
 public:
  Webhook() {
    server_.route("POST", "/secret-path", [this](const http::Request& request) {
      if (const int refusal = status; refusal != 200) return http::Response{.status = refusal};
      const std::lock_guard lock(mutex_);
      alerts_.push_back(nlohmann::json::parse(request.body));
      alerts_.back()["authorization"] = request.header("authorization");
      return http::Response();
    });
    port_ = server_.start("127.0.0.1:0").value();
  }
  // Returns the [[channel]] section for this server. By default, it groups no alerts.
  std::string channel(const std::string& name, const std::string& group_wait = "0s") const {
    return "[[channel]]\nname = '" + name + "'\ntype = 'webhook'\ntimeout = '3s'\n" +
           "group_wait = '" + group_wait + "'\nurl = 'http://127.0.0.1:" + std::to_string(port_) +
           "/secret-path'\n";
  }
  std::vector<nlohmann::json> alerts() const {
    const std::lock_guard lock(mutex_);
    return alerts_;
  }
  // Returns the alerts so far, in the form "warm firing on pond; ". The values of tags follow the
  // device, as in "pond/left".
  std::string heard() const {
    std::string text;
    for (const nlohmann::json& alert : alerts()) {
      text += alert.value("rule", "") + " " + alert.value("state", "") + " on ";
      if (alert.contains("alerts")) {
        text += alert.at("count").dump() + " sensors; ";
        continue;
      }
      text += alert.value("device", "");
      for (const auto& value : alert.at("tags")) text += "/" + value.get<std::string>();
      text += "; ";
    }
    return text;
  }

  std::atomic<int> status = 200;

 private:
  mutable std::mutex mutex_;
  std::vector<nlohmann::json> alerts_;
  http::Server server_;
  int port_ = 0;
};

// An SMTP server that accepts all mail. Unless it `answers`, it leaves its clients waiting.
class MailServer {
 public:
  explicit MailServer(bool answers = true) {
    sockaddr_in address{.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    socklen_t size = sizeof address;
    auto* const generic = reinterpret_cast<sockaddr*>(&address);
    DUNLIN_CHECK(::bind(listener_.get(), generic, size) == 0 && ::listen(listener_.get(), 8) == 0 &&
                 ::getsockname(listener_.get(), generic, &size) == 0);
    url = "smtp://127.0.0.1:" + std::to_string(ntohs(address.sin_port));
    if (!answers) return;
    thread_ = std::jthread([this](const std::stop_token& stop) {
      for (pollfd waiting{listener_.get(), POLLIN, 0}; !stop.stop_requested();) {
        if (::poll(&waiting, 1, 50) > 0)
          talk(FileDescriptor(::accept4(listener_.get(), nullptr, nullptr, SOCK_CLOEXEC)));
      }
    });
  }
  // Returns everything that clients have said.
  std::string dialogue() const {
    const std::lock_guard lock(mutex_);
    return dialogue_;
  }

  std::string url;

 private:
  void talk(const FileDescriptor& client) {
    const auto say = [&](std::string_view line) {
      (void)::send(client.get(), line.data(), line.size(), MSG_NOSIGNAL);
    };
    say("220 test ESMTP\r\n");
    bool in_mail = false;
    std::string line;
    for (char c = 0; ::recv(client.get(), &c, 1, 0) == 1;) {
      if ((line += c).back() != '\n') continue;
      const std::lock_guard lock(mutex_);
      dialogue_ += line;
      in_mail = in_mail && line != ".\r\n";
      if (!in_mail)
        say(line == "DATA\r\n"   ? "354 go on\r\n"
            : line == "QUIT\r\n" ? "221 bye\r\n"
                                 : "250 ok\r\n");
      in_mail = std::exchange(line, {}) == "DATA\r\n" || in_mail;
    }
  }

  FileDescriptor listener_{::socket(AF_INET, SOCK_STREAM | SOCK_CLOEXEC, 0)};
  mutable std::mutex mutex_;
  std::string dialogue_;
  std::jthread thread_;
};

}  // namespace dunlin::test
