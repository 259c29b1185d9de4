#include "cli/card/card.h"

#include <fcntl.h>
#include <fnmatch.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <filesystem>
#include <map>
#include <set>

#include "cli/card/card_file.h"
#include "common/base/config/typed_text.h"
#include "common/base/os/file_descriptor.h"
#include "common/base/os/files.h"
#include "common/base/text/text.h"
#include "common/security/passphrase.h"

namespace dunlin::card {

namespace {

// The lines of device.secrets: "token", "proxy", "country", "address", and "wifi-" with a network's
// name in hex. The value of a network is its key, or "open".
using Secrets = std::map<std::string, std::string>;
constexpr std::string_view kWifiPrefix = "wifi-";

Result<void> write_through(const std::string& path, std::string_view text, mode_t mode = 0600) {
  const FileDescriptor file(::open(path.c_str(), O_WRONLY | O_CREAT | O_TRUNC | O_CLOEXEC, mode));
  if (file.get() < 0) return os_error(path);
  (void)::fchmod(file.get(), mode);  // FAT has no modes
  while (!text.empty()) {
    const ssize_t size = ::write(file.get(), text.data(), text.size());
    if (size <= 0) return os_error(path);
    text.remove_prefix(static_cast<std::size_t>(size));
  }
  if (::fsync(file.get()) != 0) return os_error(path);
  return sync_folder_of(path);
}

// Replaces a file on the boot partition, as `put` in the script `boot` does, and asks for a wipe.
Result<void> put_on_card(const Folders& folders, const std::string& name, std::string_view text) {
  const std::string path = folders.boot + "/" + name, next = path + ".new";
  DUNLIN_TRY(write_through(folders.boot + "/wipe.pending", ""));
  DUNLIN_TRY(write_through(next, text));
  // While the old file is open, FAT cannot free its clusters ahead of the rename.
  const FileDescriptor old(::open(path.c_str(), O_RDONLY | O_CREAT | O_CLOEXEC, 0600));
  const FileDescriptor fresh(::open(next.c_str(), O_RDONLY | O_CLOEXEC));
  if (::rename(next.c_str(), path.c_str()) != 0 || ::fsync(fresh.get()) != 0) return os_error(path);
  return sync_folder(folders.boot);
}

Secrets load_secrets(const Folders& folders) {
  Secrets secrets;
  const Result<std::string> text = read_small_file(folders.boot + "/" + kSecretsFile);
  for (const std::string& line : config::split_lines(text.ok() ? *text : "")) {
    const std::size_t space = line.find(' ');
    if (space != line.npos && line[0] != '#')
      secrets[line.substr(0, space)] = line.substr(space + 1);
  }
  return secrets;
}

Result<void> save_secrets(const Folders& folders, const Secrets& secrets) {
  if (secrets == load_secrets(folders)) return {};
  std::string text = "# The device writes this file. Do not share it.\n";
  for (const auto& [key, value] : secrets) text += key + " " + value + "\n";
  return put_on_card(folders, kSecretsFile, text);
}

std::string ignored_file_note(const std::filesystem::path& path) {
  const Result<std::string> bytes = read_small_file(path);
  const bool has_secrets = bytes.ok() && parse_card(*bytes).redacted != *bytes;
  return path.filename().string() + " is ignored" +
         (has_secrets ? ", and has secrets" : ", and may have secrets") +
         " that anyone can read. Delete it. Settings belong in dunlin.txt, as plain text.";
}

// Returns the settings files, with the one that counts last. The device renames each file that it
// takes to dunlin.txt, so a file with another name is newer, whatever the clocks say.
std::vector<std::string> card_files(const Folders& folders, std::vector<std::string>& mistakes) {
  std::set<std::tuple<bool, std::filesystem::file_time_type, std::string>> found;
  std::error_code ignored;
  for (const auto& each : std::filesystem::directory_iterator(folders.boot, ignored)) {
    const std::string name = each.path().filename();
    const auto matches = [&](const char* pattern) {
      return ::fnmatch(pattern, lower(name).c_str(), FNM_EXTMATCH) == 0;
    };
    if (!each.is_regular_file(ignored)) continue;
    if (matches("dunlin?([ -])?([(])?([0-9])?([0-9])?([)])*(.txt)"))
      found.emplace(!matches(kCardFile), each.last_write_time(ignored), name);
    else if (matches("dunlin*.@(txt|rtf|doc|docx|toml)"))
      mistakes.push_back(ignored_file_note(each.path()));
  }
  std::vector<std::string> names;
  for (const auto& each : found) names.push_back(std::get<std::string>(each));
  return names;
}

// Leaves dunlin.txt without secrets, and each superseded file as NAME.old, also without them. The
// file that counts goes last, so that it still counts after a power cut.
Result<void> redact_files(const Folders& folders, const std::vector<std::string>& names,
                          const CardFile& card) {
  for (const std::string& name : names) {
    const std::string path = folders.boot + "/" + name;
    DUNLIN_ASSIGN(const std::string bytes, read_small_file(path));
    const bool usual = lower(name) == kCardFile;
    if (usual && bytes == card.redacted) continue;
    DUNLIN_TRY(name == names.back()
                   ? put_on_card(folders, kCardFile, card.redacted)
                   : put_on_card(folders, name + ".old", parse_card(bytes).redacted));
    if (!usual && ::unlink(path.c_str()) != 0) return os_error(path);
  }
  return {};
}

// Applies the Wi-Fi lines. After a mistake in them, the former network stays.
void update_wifi(CardFile& card, Secrets& secrets) {
  const std::string &network = card.wifi_network.value, &password = card.wifi_password.value;
  const auto key_of = [](const std::string& name) {
    return std::string(kWifiPrefix) + to_hex(as_bytes(name));
  };
  if (card.wifi_network.invalid || card.wifi_password.invalid) return;
  if (password == kSaved && !network.empty()) {
    const auto saved = secrets.find(key_of(network));
    if (saved == secrets.end() || saved->second == "open")
      card.mistakes.push_back(mistake_at(card.wifi_password.line,
                                         "no password is saved for this network; write it again"));
    return;
  }
  std::erase_if(secrets, [](const auto& each) { return each.first.starts_with(kWifiPrefix); });
  if (network.empty()) return;
  // A curly apostrophe may be part of the name, or the work of an editor.
  for (const std::string& name : std::set{network, config::straight_quotes(network)}) {
    secrets[key_of(name)] = password.empty()        ? "open"
                            : password.size() == 64 ? lower(password)
                                                    : security::wifi_key(name, password);
  }
}

void update_secrets(CardFile& card, Secrets& secrets) {
  const auto update = [&](const char* key, const CardFile::Setting& setting) {
    if (setting.invalid || setting.value == kSaved) return;
    secrets.erase(key);
    if (!setting.value.empty()) secrets[key] = setting.value;
  };
  update("token", card.token);
  update("proxy", card.proxy);
  update("country", card.wifi_country);
  CardFile::Setting address = card.ip_address;
  const std::string &gateway = card.ip_gateway.value, &dns = card.ip_dns.value;
  if (!address.value.empty())
    address.value += "/" + gateway + "/" + (dns.empty() ? gateway : dns) + "/" + card.ip_ntp.value;
  update("address", address);
  if (card.proxy.value == kSaved && !secrets.contains("proxy"))
    card.mistakes.push_back(mistake_at(card.proxy.line, "no proxy is saved; write it again"));
  update_wifi(card, secrets);
}

std::string supplicant_config(const Folders& folders, const Secrets& secrets) {
  std::string text;
  for (const auto& [key, value] : secrets) {
    if (!key.starts_with(kWifiPrefix)) continue;
    text += "network={\nssid=" + key.substr(kWifiPrefix.size()) + "\nscan_ssid=1\n" +
            (value == "open" ? "key_mgmt=NONE" : "key_mgmt=WPA-PSK WPA-PSK-SHA256\npsk=" + value) +
            "\n}\n";
  }
  if (text.empty()) return text;
  if (secrets.contains("country")) text = "country=" + secrets.at("country") + "\n" + text;
  return "ctrl_interface=" + folders.run + "/wpa\np2p_disabled=1\npmf=1\n" + text;
}

// Returns whether a line is like [name] or [[name]], even if its end is missing.
bool begins_table(const std::string& line) {
  const std::size_t name = line.find_first_not_of(" \t[");
  return name != line.npos && line.find('[') < name && line[name] >= 'A' &&
         line.find('.') >= line.find(']');
}

// Returns whether a table has the key `type` or `preset` twice. The TOML parser has no error codes.
bool repeats_type(const std::string& error) {
  return error.ends_with("existing string 'type'") || error.ends_with("existing string 'preset'");
}

// Replaces the TOML parser's words for the usual mistakes in a line.
std::string in_plain_words(const std::string& error) {
  if (!error.starts_with("Error while parsing")) return error;
  if (repeats_type(error)) return "each sensor needs its own line [[input]] above it, without a #";
  if (error.find("redefine") != error.npos) return "this is already set above";
  return error;
}

// Writes as many tables to `path` as the agent accepts.
Result<void> write_accepted(const std::string& path, std::vector<std::string> lines,
                            const CheckConfig& check, std::vector<std::string>& mistakes) {
  DUNLIN_TRY(write_through(path, "", 0644));
  const std::vector<config::Mistake> foreign = check();
  // The boot must not take long, however many mistakes the file has.
  for (int round = 0; round < 32; ++round) {
    std::string text;
    for (const std::string& line : lines) text += line + "\n";
    DUNLIN_TRY(write_through(path, text, 0644));
    std::vector<config::Mistake> errors = check();
    for (const config::Mistake& each : foreign) std::erase(errors, each);
    if (errors.empty()) return {};
    // A conflict may end when the other table is left out for its own mistake.
    const auto conflict = [](const config::Mistake& each) {
      return each.kind == config::Mistake::Kind::conflict;
    };
    if (!std::ranges::all_of(errors, conflict)) std::erase_if(errors, conflict);
    const std::vector<std::string> before = lines;
    for (const config::Mistake& error : errors) {
      const std::size_t line = error.line;
      if (error.source != path || line == 0 || line > lines.size()) continue;
      std::size_t at = line - 1;
      const std::string what = in_plain_words(error.detail());
      // A leftover # before [[input]] must not cost the sensor above it.
      const bool headless = repeats_type(error.what);
      while (at > 0 && !begins_table(before[at]) &&
             !(headless && lower(before[at]).contains("[[input]]")))
        --at;
      const bool sensor = lower(before[at]).contains("[input");
      mistakes.push_back(mistake_at(line, what + (sensor ? " (this sensor is left out)" : "")));
      do {
        lines[at++].clear();
      } while (at < lines.size() && !begins_table(before[at]));
    }
    if (lines != before) continue;
    mistakes.push_back(std::string(kCardFile) + ": " + errors.front().text());
    break;
  }
  mistakes.push_back("The device ignores all sensors in dunlin.txt until that is corrected.");
  return write_through(path, "", 0644);
}

}  // namespace

Result<void> read_card(const Folders& folders, const CheckConfig& check) {
  std::vector<std::string> mistakes;
  const std::vector<std::string> names = card_files(folders, mistakes);
  const Result<std::string> bytes =
      read_small_file(folders.boot + "/" + (names.empty() ? kCardFile : names.back()));
  CardFile card = parse_card(bytes.ok() ? *bytes : "");
  Secrets secrets = load_secrets(folders);
  if (!bytes.ok()) mistakes.push_back("Cannot read the settings: " + bytes.error().context);
  // A lost or emptied file must not take the device off its network.
  if (!card.toml.empty()) {
    update_secrets(card, secrets);
    Result<void> moved = save_secrets(folders, secrets);
    if (moved.ok()) moved = redact_files(folders, names, card);
    if (!moved.ok())
      mistakes.push_back("Cannot remove the secrets from dunlin.txt: " + moved.error().context);
  }
  mistakes.insert(mistakes.end(), card.mistakes.begin(), card.mistakes.end());

  const std::string run = folders.run + "/", proxy = secrets["proxy"];
  DUNLIN_TRY(write_through(run + "token", secrets["token"]));
  DUNLIN_TRY(write_through(run + "name", card.name.value));
  DUNLIN_TRY(write_through(run + "address", secrets["address"]));
  DUNLIN_TRY(write_through(run + "wpa.conf", supplicant_config(folders, secrets)));
  DUNLIN_TRY(write_through(run + "proxy.env", proxy.empty() ? "" : "https_proxy=" + proxy + "\n"));
  std::vector<std::string> naming(card.name.line);
  if (!card.name.value.empty()) naming.back() = "node.name = \"" + card.name.value + "\"";
  DUNLIN_TRY(write_accepted(run + "conf.d/card_name.toml", naming, check, mistakes));
  DUNLIN_TRY(write_accepted(run + "conf.d/card.toml", card.toml, check, mistakes));
  std::string text;
  for (const std::string& each : mistakes) text += each + "\n";
  return write_through(run + "mistakes", text, 0644);
}

Result<void> forget_token(const Folders& folders) {
  Secrets secrets = load_secrets(folders);
  secrets.erase("token");
  return save_secrets(folders, secrets);
}

}  // namespace dunlin::card
