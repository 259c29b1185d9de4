#include "common/fleet/input_states.h"

#include <algorithm>

#include "common/base/text/text.h"
#include "common/base/text/utf8.h"

namespace dunlin::fleet {

namespace {

constexpr std::string_view kInputsCapability = "inputs/";
constexpr std::size_t kInputsCapabilityBytesMax = 128;
constexpr std::size_t kInputErrorBytesMax = 300;

// Removes the text up to the first `separator` from `text`, and returns it.
std::string_view take_until(std::string_view& text, char separator) {
  const std::string_view part = text.substr(0, text.find(separator));
  text.remove_prefix(std::min(part.size() + 1, text.size()));
  return part;
}

// A password may contain any character, so everything between "://" and the last '@' goes.
std::string without_url_secrets(std::string text) {
  const std::size_t scheme = text.find("://");
  if (scheme == text.npos) return text;
  const std::size_t host = scheme + 3;
  if (const std::size_t at = text.rfind('@'); at != text.npos && at >= host)
    text.erase(host, at + 1 - host);
  for (std::size_t query = text.find('?', host); query != text.npos; query = text.find('?', query))
    text.erase(query, text.find(' ', query) - query);
  return text;
}

}  // namespace

std::string inputs_text(const InputStates& inputs) {
  std::string text;
  for (const InputState& input : inputs) {
    std::string error = fitted_utf8(without_url_secrets(input.error), kInputErrorBytesMax);
    const auto is_control = [](unsigned char c) { return c < ' '; };
    std::ranges::replace_if(error, is_control, ' ');
    text += input.id + "\t" + input.type + "\t" + input.state + "\t" +
            std::to_string(input.error_age / std::chrono::seconds(1)) + "\t" + error;
    if (!input.awaited_stream.empty() && std::ranges::none_of(input.awaited_stream, is_control))
      text += "\t" + input.awaited_stream;
    text += "\n";
  }
  return text;
}

InputStates inputs_from(std::string_view text) {
  InputStates inputs;
  while (!text.empty()) {
    std::string_view line = take_until(text, '\n');
    InputState input;
    input.id = take_until(line, '\t');
    input.type = take_until(line, '\t');
    input.state = take_until(line, '\t');
    const auto seconds = number_from<std::uint32_t>(take_until(line, '\t'));
    if (!seconds) continue;
    input.error_age = std::chrono::seconds(*seconds);
    input.error = take_until(line, '\t');
    input.awaited_stream = take_until(line, '\t');
    inputs.push_back(std::move(input));
  }
  return inputs;
}

std::optional<std::string> inputs_capability(const InputStates& inputs) {
  std::string capability(kInputsCapability);
  for (const InputState& input : inputs) {
    if (&input != &inputs.front()) capability += ',';
    capability += input.id == input.type ? input.id : input.id + ":" + input.type;
  }
  if (capability.size() > kInputsCapabilityBytesMax) return std::nullopt;
  return capability;
}

std::optional<InputStates> inputs_announced(std::string_view capability) {
  if (!capability.starts_with(kInputsCapability)) return std::nullopt;
  capability.remove_prefix(kInputsCapability.size());
  InputStates inputs;
  while (!capability.empty()) {
    std::string_view type = take_until(capability, ',');
    const std::string_view id = take_until(type, ':');
    inputs.push_back({std::string(id), std::string(type.empty() ? id : type)});
  }
  return inputs;
}

}  // namespace dunlin::fleet
