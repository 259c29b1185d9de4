#pragma once

#include <functional>
#include <string>
#include <vector>

#include "common/base/config/mistake.h"
#include "dunlin/result.h"

// What a device with an image does with its boot partition (docs/reference/card.md). The scripts in
// firmware-profiles/base call these functions through `dunlin __card`, one at a time.
namespace dunlin::card {

inline constexpr char kSecretsFile[] = "device.secrets";

// The folders of a device.
struct Folders {
  std::string boot = "/boot", run = "/run/dunlin", data = "/data/agent";
};

// Returns the errors of the agent's present configuration.
using CheckConfig = std::function<std::vector<config::Mistake>()>;

// Reads dunlin.txt, and moves its secrets to device.secrets. Call it again after a power cut.
//
// Writes `token`, `name`, `address`, `wpa.conf`, `proxy.env`, `mistakes` and conf.d/card*.toml to
// `run`; an empty file means none. `address` is ADDRESS/PREFIX/GATEWAY/DNS SERVERS/NTP SERVERS.
// Leaves out each TOML table that `check` rejects. Fails only if `run` cannot be written. Trouble
// with the card is listed in `mistakes`.
Result<void> read_card(const Folders& folders, const CheckConfig& check);

// Removes the join token from device.secrets.
Result<void> forget_token(const Folders& folders);

// Zeroes the free clusters of a FAT16 or FAT32 file system, and the rest of each file's last
// cluster. The file system must be consistent, and not mounted. Writes only where something is
// left, and changes no metadata, so a power cut does no harm. Errors: `malformed`, `io`.
Result<void> wipe_free_space(const std::string& partition);

}  // namespace dunlin::card
