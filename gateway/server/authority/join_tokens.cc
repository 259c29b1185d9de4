#include "gateway/server/authority/join_tokens.h"

#include <algorithm>
#include <cctype>
#include <nlohmann/json.hpp>

#include "common/base/net/host_port.h"
#include "common/base/offer.h"
#include "common/base/os/files.h"
#include "common/base/text/text.h"
#include "common/node/topics.h"

namespace dunlin::server {

namespace {

// Without a list of servers, a gateway on the broker's machine has the broker's other hosts, too.
std::vector<std::string> gateway_addresses(const Fleet& fleet) {
  std::vector<std::string> urls = fleet.addresses().servers.https_urls();
  // A token lives for a short time, so it needs no name that helps after a change of address.
  if (!urls.empty())
    urls.erase(
        std::remove_if(urls.begin() + 1, urls.end(),
                       [](const std::string& url) { return url.find(".local:") != url.npos; }),
        urls.end());
  if (!urls.empty()) return urls;
  urls = {fleet.addresses().gateway};
  const HostPort first = HostPort::parse_url(urls[0], "https://").value_or(HostPort());
  const Result<std::vector<std::string>> hosts = fleet.broker_hosts();
  if (!hosts.ok() || std::ranges::count(*hosts, first.host) == 0) return urls;
  for (const std::string& host : *hosts) {
    const std::string url =
        "https://" + HostPort{host}.bracketed() + ":" + std::to_string(first.port.value_or(443));
    if (host != first.host && !HostPort{host}.is_loopback() && security::is_gateway_url(url))
      urls.push_back(url);
  }
  return urls;
}

}  // namespace

std::optional<std::string> install_script_hash(const Fleet& fleet) {
  std::error_code unknown;
  // Our container image reaches the fleet's folder through a link.
  for (const auto& path : {std::filesystem::path(fleet.folder()),
                           std::filesystem::canonical(fleet.folder(), unknown)}) {
    const std::filesystem::path folder = offer::folder_beside(path);
    if (folder.empty()) continue;
    if (const auto script = read_small_file(folder / offer::kScript); script.ok())
      return to_hex(sha256(as_bytes(*script)));
  }
  return std::nullopt;
}

std::optional<std::string> install_command(const Fleet& fleet, const security::Token& token) {
  const std::optional<std::string> hash = install_script_hash(fleet);
  if (!hash) return std::nullopt;
  std::string hosts;
  for (const std::string& url : token.gateways) {
    const std::string host = url.substr(url.rfind('/') + 1);
    hosts += " " + host + (HostPort::parse(host).value_or(HostPort()).port ? "" : ":443");
  }
  // A minimal Debian has neither curl nor wget. The wget of Debian's BusyBox crashes with -T.
  const std::string download =
      "if command -v curl; then curl -fsSm30 -o i $u; "
      "elif command -v wget; then wget -O i $u; "
      "else /usr/lib/apt/apt-helper -oAPT::Sandbox::User= download-file $u i; fi >>log 2>&1";
  std::string script = R"(d=$(mktemp -d) && cd $d || exit; trap "rm -r $d" 0; )";
  script += "for h in" + hosts + "; do echo Trying $h; u=http://$h" + offer::kPath +
            offer::kScript + "; ";
  script += download + " && break; done || { cat log; exit 1; }; ";
  script += "sha256sum i | grep -q " + *hash;
  script += " || { echo Wrong checksum. Get a new line from the server.; exit 1; }; ";
  script += R"(sh i ${u%/*} "$@")";
  return "sh -c '" + script + "' - " + write_token(token);
}

Result<void> check_chosen_name(const std::string& name) {
  if (!node::is_topic_level(name) || std::isalnum(static_cast<unsigned char>(name[0])) == 0)
    return {
        Errc::invalid_argument,
        "a name has 1 to 64 letters, digits, '_', '.' or '-', and begins with a letter or digit"};
  // A scope such as device:NAME also takes an id.
  const std::string small = lower(name);
  if (NodeId::from_string(small).ok() || small == "operator" || small == "broker")
    return {Errc::invalid_argument, "the name " + name + " is reserved; choose another one"};
  return {};
}

Result<void> check_join_token(Fleet& fleet, const JoinToken& plan, UtcMicros now) {
  security::Member member = plan.member;
  if (plan.uses < 0 || (!member.name.empty() && plan.uses != 1))
    return {Errc::invalid_argument,
            "a join code with a name has one use, and others 0 (any) or more"};
  if (plan.until <= now) return {Errc::invalid_argument, "the join code would expire at once"};
  if (member.manages && member.role != "gateway")
    return {Errc::invalid_argument, "only a gateway can get the right to manage devices"};
  if (member.name.empty()) member.name = "any";
  DUNLIN_TRY(check_member(member));
  DUNLIN_TRY(fleet.check_not_given(plan.member.name));
  DUNLIN_ASSIGN(const auto namesakes, fleet.unrevoked(fleet.members().alike(plan.member.name)));
  for (const security::Certificate& each : namesakes) {
    const security::Member& other = *each.member();
    if (each.validity().until >= now || other.name != member.name || other.cell != member.cell)
      return {Errc::exists, "cell " + other.cell + " already has a member " + other.name};
  }
  return {};
}

Result<security::Token> make_join_token(Fleet& fleet, const JoinToken& plan, UtcMicros now,
                                        const std::string& gateway) {
  const std::vector<std::string> urls =
      gateway.empty() ? gateway_addresses(fleet) : std::vector{gateway};
  if (urls[0].empty())
    return {Errc::invalid_argument,
            "the fleet has no gateway for enrolment; name one with --gateway https://HOST:PORT"};
  if (!security::is_gateway_url(urls[0]))
    return {Errc::invalid_argument, "the gateway's address must look like https://HOST[:PORT]"};
  DUNLIN_TRY(check_join_token(fleet, plan, now));
  security::Token token = security::make_token(urls, fleet.authority().node(),
                                               plan.member.is_agent() ? "agent" : "gateway");
  JoinToken stored = plan;
  stored.id = token.id;
  stored.secret = token.secret;
  DUNLIN_TRY(fleet.members().add_token(stored, now));
  return token;
}

std::string proven_text(const std::string& request, const std::string& name,
                        const std::vector<std::string>& hosts) {
  const auto counted = [](const std::string& part) {
    return std::to_string(part.size()) + ":" + part;
  };
  std::string text = counted(request) + counted(name);
  for (const std::string& host : hosts) text += counted(host);
  return text;
}

std::string join_request(const security::Token& token, const std::string& request,
                         const std::string& name, const std::vector<std::string>& hosts,
                         bool has_readings) {
  const Hash proof = security::prove(token.secret, proven_text(request, name, hosts));
  const nlohmann::json body{{"request", request}, {"name", name},
                            {"hosts", hosts},     {"has_readings", has_readings},
                            {"token", token.id},  {"proof", to_hex(proof)}};
  return body.dump(-1, ' ', false, nlohmann::json::error_handler_t::replace);
}

}  // namespace dunlin::server
