#include "cli/card/card_status.h"

#include <algorithm>

#include "cli/card/card_file.h"
#include "common/base/text/text.h"
#include "common/base/text/utf8.h"
#include "common/fleet/input_states.h"

namespace dunlin::card {

namespace {

bool mentions(std::string_view text, std::string_view part) {
  return text.find(part) != text.npos;
}

// Returns the lines of the scan that show our network, without its name.
std::string own_access_points(const Facts& facts) {
  std::string found;
  for (const std::string& line : split_lines(facts.wifi_scan)) {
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

// Turns the advice of `dunlin join` into advice for somebody who has only the card.
std::string join_trouble(std::string error) {
  const std::string new_token = " Get a new one in the console, and write it into dunlin.txt.";
  if (error.empty()) return "The device is trying to join.";
  if (mentions(error, "token has expired")) return "The token has expired." + new_token;
  if (mentions(error, "token is used up")) return "The token is used up." + new_token;
  if (mentions(error, "not know this token")) return "The token is unknown." + new_token;
  if (mentions(error, " is taken;"))
    return "The name is taken. Write another name into dunlin.txt, or the token that \"Replace\" "
           "gives for that device in the console.";
  if (const std::size_t at = error.find("not valid at "); at != error.npos)
    return "The device's clock says " + error.substr(at + 13, 10) +
           ", when the server's certificate is not valid. Let the device reach a time server "
           "(NTP), or renew that certificate.";
  if (const std::size_t at = error.find("with --proxy"); at != error.npos)
    error.replace(at, 12, "in dunlin.txt");
  return "Cannot join: " + error.substr(error.starts_with("dunlin: ") ? 8 : 0);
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
    std::vector<std::string> lines = split_lines(text);
    lines.resize(std::min<std::size_t>(lines.size(), 40));
    for (std::string& line : lines) {
      std::ranges::replace_if(
          line, [](unsigned char each) { return each < ' '; }, ' ');
      status.text += fitted_utf8(line, 600) + "\n";
    }
  };
  const bool copy = !facts.waiting.empty(), member = !facts.name.empty() && !copy;
  const bool connected = member && facts.health && facts.health->hears_gateway;
  const bool idle = !member && !copy && !facts.has_token;
  const bool has_address = split_lines(facts.routes).size() > 1;
  const bool has_router = std::ranges::any_of(split_lines(facts.routes), [](const auto& line) {
    return line.find("\t00000000\t") == line.find('\t');
  });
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
    if (facts.has_token) say(join_trouble(facts.join_error));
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
  for (const fleet::InputState& input : fleet::inputs_from(facts.inputs)) {
    // Some inputs may stay quiet for ever, such as `thermal` on a board without such a sensor.
    const bool is_awaited = !input.error.empty() || !input.awaited_stream.empty();
    if (input.state != "failing" && (input.state != "waiting" || !is_awaited)) continue;
    failing += "Sensor " + input.id + ": " +
               (input.error.empty() ? "waiting for the first reading" : input.error) + "\n";
  }
  // `attach` prints "TYPE: ERROR" for a sensor that the agent may report, too.
  for (const std::string& line : split_lines(facts.problems)) {
    const std::size_t error = line.find(": ");
    if (error == line.npos || !mentions(failing, line.substr(error) + "\n"))
      problems += line + "\n";
  }
  say(problems);
  say(failing);
  return status;
}

}  // namespace dunlin::card
