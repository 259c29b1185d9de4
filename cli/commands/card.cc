#include "cli/commands/card.h"

#include <poll.h>
#include <pwd.h>
#include <sys/socket.h>
#include <sys/un.h>
#include <unistd.h>

#include <cstdio>
#include <filesystem>

#include "agent/agent_config.h"
#include "cli/card/card.h"
#include "cli/card/card_status.h"
#include "common/base/check.h"
#include "common/base/os/files.h"
#include "common/base/time/wall_clock.h"
#include "gateway/server/authority/enrolment.h"

namespace dunlin::cli {

namespace {

// Takes the rights of the agent's user for a while, because that user could mislead root by links.
class AsAgentUser {
 public:
  AsAgentUser() {
    const passwd* const user = ::getpwnam("dunlin");
    DUNLIN_CHECK(user != nullptr && ::setegid(user->pw_gid) == 0 && ::seteuid(user->pw_uid) == 0);
  }
  ~AsAgentUser() { DUNLIN_CHECK(::seteuid(0) == 0 && ::setegid(0) == 0); }
};

std::vector<config::Mistake> errors_of_image_config() {
  const AsAgentUser user;
  const card::Folders folders;
  config::Mistake syntax_error;
  auto document = config::Document::load({folders.run + "/agent.toml", {}}, &syntax_error);
  if (!document.ok() && syntax_error.source.empty())
    return {config::Mistake{"dunlin", document.error().context}};
  if (!document.ok()) return {syntax_error};
  (void)agent::read_agent_config(document->root());
  if (daemon::read_node_config(document->root(), Role::agent).database.data_dir != folders.data)
    document->root().table("node").add_error("data_dir", "cannot be changed in an image");
  return document->mistakes();
}

// Asks wpa_supplicant through its control socket. Returns "" if it does not answer.
std::string wifi_scan_results(const std::string& path) {
  const FileDescriptor socket(::socket(AF_UNIX, SOCK_DGRAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0));
  sockaddr_un address{AF_UNIX, {}};
  path.copy(address.sun_path, sizeof address.sun_path - 1);
  const auto* const to = reinterpret_cast<const sockaddr*>(&address);
  constexpr std::string_view kRequest = "SCAN_RESULTS";
  pollfd answer{socket.get(), POLLIN, 0};
  // Binding without a path lets the kernel choose our address.
  if (::bind(socket.get(), to, sizeof(sa_family_t)) != 0 ||
      ::connect(socket.get(), to, sizeof address) != 0 ||
      ::send(socket.get(), kRequest.data(), kRequest.size(), 0) < 0 || ::poll(&answer, 1, 3000) < 1)
    return "";
  char text[8192];
  const ssize_t size = ::recv(socket.get(), text, sizeof text, 0);
  return {text, size < 0 ? 0 : static_cast<std::size_t>(size)};
}

card::Facts facts_of_device(const card::Folders& folders) {
  const auto content = [](const std::string& path) {
    const Result<std::string> text = read_small_file(path);
    return text.ok() ? *text : "";
  };
  card::Facts facts;
  std::error_code ignored;
  facts.has_token = !content(folders.run + "/token").empty();
  facts.has_static_address = !content(folders.run + "/address").empty();
  facts.join_error = content(folders.run + "/join-error");
  facts.routes = content("/proc/net/route");
  facts.wifi_config = content(folders.run + "/wpa.conf");
  for (const auto& each : std::filesystem::directory_iterator(folders.run + "/wpa", ignored)) {
    facts.wifi_event += content(folders.run + "/wifi." + each.path().filename().string()) + "\n";
    facts.wifi_scan += wifi_scan_results(each.path());
  }
  for (const char* const name : {"/mistakes", "/problems", "/unsaved", "/unattached"})
    facts.problems += content(folders.run + name);
  const std::string wanted = content(folders.run + "/name");
  facts.today = utc_text(utc_now()).substr(0, 10);
  facts.clock_set = facts.today > "2000";

  const AsAgentUser user;
  if (const auto stored = security::load_membership(folders.data); stored.ok() && *stored) {
    facts.fleet = (*stored)->certificate.member()->fleet;
    facts.name = (*stored)->certificate.member()->name;
    if (std::filesystem::exists(folders.data + "/original.key", ignored))
      facts.waiting = "This card is a copy of " + facts.name +
                      ", and waits for a decision in the console.\n" +
                      content(folders.data + "/waiting");
    else if (!wanted.empty() && wanted != facts.name && !facts.has_token)
      facts.problems += "The name " + wanted +
                        " has no effect, because a device keeps the name that it joined with. "
                        "Rename it in the console.\n";
  }
  if (const auto health = daemon::ask_health(folders.data); health.ok()) facts.health = *health;
  facts.inputs = content(folders.data + "/inputs");
  return facts;
}

int run_card_join(const std::string& name, const std::string& data_dir) {
  constexpr int kNeedsNewKey = 10;  // start-stop-daemon passes it on, and has lower codes itself
  const Result<void> joined = join_once(name, data_dir);
  if (joined.ok()) return 0;
  std::fputs(card::join_failure_text(joined.error()).c_str(), stdout);
  const std::string& reason = joined.error().reason;
  return reason == server::kOtherFleet || reason == server::kKeyRevoked ? kNeedsNewKey : 1;
}

}  // namespace

Result<int> run_card_command(const std::vector<std::string>& words) {
  if (words.size() == 3 && words[0] == "join" && !words[1].empty())
    return run_card_join(words[1], words[2]);
  const card::Folders folders;
  const Error usage{Errc::invalid_argument, "only the scripts of an image use this command"};
  if (words.empty() || ::geteuid() != 0 || ::access((folders.run + "/slot").c_str(), F_OK) != 0)
    return usage;
  if (words[0] == "status") {
    const card::Facts facts = facts_of_device(folders);
    const card::CardStatus status = card::card_status(facts);
    std::fputs(status.text.c_str(), stdout);
    return status.settled ? 0 : facts.health ? 1 : 3;
  }
  if (words[0] == "well") {
    std::fputs(card::status_when_well(facts_of_device(folders)).c_str(), stdout);
    return 0;
  }
  DUNLIN_TRY(words[0] == "read"           ? card::read_card(folders, errors_of_image_config)
             : words[0] == "forget-token" ? card::forget_token(folders)
             : words[0] == "wipe"         ? card::wipe_free_space(words.back())
                                          : Result<void>(usage));
  return 0;
}

}  // namespace dunlin::cli
