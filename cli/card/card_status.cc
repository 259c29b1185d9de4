#include "cli/card/card_status.h"

#include <algorithm>
#include <set>

#include "cli/card/card_file.h"
#include "common/base/config/typed_text.h"
#include "common/base/text/json.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/client/remote_node.h"
#include "common/fleet/desired_state.h"
#include "common/fleet/input_states.h"
#include "common/http/json_text.h"
#include "gateway/server/authority/enrolment.h"

namespace dunlin::card {

namespace {

bool mentions(std::string_view text, std::string_view part) {
  return text.find(part) != text.npos;
}

// Returns the lines of the scan that show our network, without its name.
std::string own_access_points(const Facts& facts) {
  std::string found;
  for (const std::string& line : config::split_lines(facts.wifi_scan)) {
    const std::size_t name = line.rfind('\t') + 1;
    std::string hex;
    for (std::size_t at = name; at < line.size(); ++at) {
      if (line[at] == '\\' && line[++at] == 'x') {
        hex += line.substr(at + 1, 2);
        at += 2;
      } else {
        hex += to_hex(as_bytes(std::string_view(line).substr(at, 1)));
      }
    }
    if (mentions(facts.wifi_config, "\nssid=" + hex + "\n")) found += line.substr(0, name);
  }
  return found;
}

std::string wifi_trouble(const Facts& facts, bool has_address) {
  if (facts.wifi_config.empty() || mentions(facts.wifi_event, "EVENT-CONNECTED")) return "";
  if (facts.wifi_event.empty())
    return has_address
               ? "wifi_network has no effect, because the device has no working Wi-Fi adapter."
               : "The device has no working Wi-Fi adapter. Use a cable, or another adapter.";
  if (mentions(facts.wifi_event, "reason=WRONG_KEY"))
    return "The Wi-Fi password is wrong. Write wifi_password in dunlin.txt again.";
  const std::string seen = own_access_points(facts);
  if (seen.empty())
    return "The Wi-Fi network was not found. Check wifi_network, also its capitals, and "
           "wifi_country in dunlin.txt, or move the device closer.";
  const bool has_key = mentions(facts.wifi_config, "\npsk="), wants_key = mentions(seen, "PSK");
  if (!wants_key && (mentions(seen, "[WPA") || mentions(seen, "[RSN") || mentions(seen, "[WEP")))
    return "The Wi-Fi network allows only WPA3, WEP or user accounts. Let it allow WPA2-Personal.";
  if (has_key != wants_key)
    return has_key ? "The Wi-Fi network is open. Leave wifi_password in dunlin.txt empty."
                   : "The Wi-Fi network needs a password. Write wifi_password in dunlin.txt.";
  return "The Wi-Fi network has not let the device in. Check wifi_password in dunlin.txt, the "
         "signal, and the router's list of allowed devices.";
}

// The advice of `dunlin join` does not help somebody who has only the card.
std::string join_trouble(const Facts& facts) {
  fleet::Settings failure = fleet::settings_from(facts.join_error);
  if (failure["cause"].empty()) return "The device is trying to join.";
  const std::string& reason = failure["reason"];
  const std::string new_token = " Get a new one in the console, and write it into dunlin.txt.";
  if (reason == server::kTokenExpired) return "The token has expired." + new_token;
  if (reason == server::kTokenUsedUp) return "The token is used up." + new_token;
  if (reason == server::kTokenUnknown) return "The token is unknown." + new_token;
  if (reason == server::kNameTaken)
    return "The name is taken. Write another name into dunlin.txt, or the token that \"Replace\" "
           "gives for that device in the console.";
  if (reason == client::kCertificateDates)
    return "The device's clock says " + facts.today +
           ", when the server's certificate is not valid. Let the device reach a time server "
           "(NTP), or renew that certificate.";
  return "Cannot join: " + failure["cause"] +
         (reason == server::kMayNeedProxy
              ? "; check the server and its firewall, or name a proxy in dunlin.txt"
              : "");
}

std::string broker_trouble(const daemon::Health& health) {
  if (!health.member) return "The agent is starting.";
  if (health.broker_connected) return "The broker answers, but no gateway does. Check the server.";
  if (health.broker_reason.empty()) return "The broker does not answer. Check the firewall.";
  return "Not connected: " + health.broker_reason +
         (health.certificate_refused
              ? "\nLook for the device in the console, or write a new token into dunlin.txt."
              : "");
}

}  // namespace

CardStatus card_status(const Facts& facts) {
  CardStatus status;
  const auto say = [&](const std::string& text) {
    std::vector<std::string> lines = config::split_lines(text);
    lines.resize(std::min<std::size_t>(lines.size(), 40));
    for (std::string& line : lines) {
      std::ranges::replace_if(line, [](unsigned char each) { return each < ' '; }, ' ');
      status.text += fitted_utf8(line, 600) + "\n";
    }
  };
  const bool copy = !facts.waiting.empty(), member = !facts.name.empty() && !copy;
  const bool connected = member && facts.health && facts.health->hears_gateway;
  const bool idle = !member && !copy && !facts.has_token;
  const bool has_address = config::split_lines(facts.routes).size() > 1;
  const bool has_router = std::ranges::any_of(
      config::split_lines(facts.routes),
      [](const auto& line) { return line.find("\t00000000\t") == line.find('\t'); });
  status.settled = idle || (connected && !facts.has_token);

  say(member ? "Joined the fleet " + facts.fleet + " as " + facts.name + "." : "Not joined.");
  if (connected) say("Connected to the gateway.");
  if (idle) say("There is no token. Get one with \"Add a device\", and write it into dunlin.txt.");
  say(facts.waiting);
  const std::string wifi = wifi_trouble(facts, has_address);
  say(wifi);
  if (!connected && !has_address) {
    if (wifi.empty())
      say(facts.wifi_config.empty()
              ? "The device has no network address. Check the cable and the router (DHCP), or "
                "write wifi_network into dunlin.txt."
              : "The device is on Wi-Fi, but has no network address. Check the router (DHCP).");
  } else {
    if (facts.has_token) say(join_trouble(facts));
    if (member && !connected && facts.health) say(broker_trouble(*facts.health));
    if (!status.settled && !has_router)
      say(std::string("The device has no route to other networks, because ") +
          (facts.has_static_address ? "ip_gateway is empty." : "DHCP names no router."));
    const bool reached = facts.health && facts.health->broker_connected;
    if (!status.settled && !reached && facts.has_static_address && wifi.empty())
      say("The address is static. If the server is out of reach, check the link and the ip_ lines "
          "in dunlin.txt.");
  }
  if (!facts.health)
    say("The agent does not run, so nothing is recorded. A screen on the device shows why.");
  else if (!facts.health->store_writable)
    say("The device cannot store readings. Replace the card.");
  else if (!connected)
    say("The device records meanwhile.");
  if (!facts.clock_set && !connected) say("The clock is not set. That does not prevent joining.");
  std::string problems, failing;
  std::set<std::string> of_agent;
  for (const fleet::InputState& input : fleet::inputs_from(facts.inputs)) {
    // Some inputs may stay quiet for ever, such as `thermal` on a board without such a sensor.
    const bool is_awaited = !input.error.empty() || !input.awaited_stream.empty();
    if (input.state != "failing" && (input.state != "waiting" || !is_awaited)) continue;
    of_agent.insert(input.type + ": " + input.error);
    failing += "Sensor " + input.id + ": " +
               (input.error.empty() ? "waiting for the first reading" : input.error) + "\n";
  }
  // `attach` prints "TYPE: ERROR" for a sensor that the agent may report, too.
  for (const std::string& line : config::split_lines(facts.problems)) {
    if (!of_agent.contains(line)) problems += line + "\n";
  }
  say(problems);
  say(failing);
  return status;
}

std::string status_when_well(const Facts& facts) {
  Facts well;
  well.fleet = facts.fleet;
  well.name = facts.name;
  well.health = daemon::Health{.store_writable = true, .member = true, .hears_gateway = true};
  return facts.name.empty() ? "" : card_status(well).text;
}

std::string join_failure_text(const Error& error) {
  std::string cause = error.reason == server::kMayNeedProxy
                          ? text_of(parse_json(error.payload), "cause")
                          : error.context;
  std::ranges::replace(cause, '\n', ' ');
  return fleet::settings_text({{"reason", error.reason}, {"cause", cause}});
}

}  // namespace dunlin::card
