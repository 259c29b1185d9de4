#include "common/inputs/settings/logins.h"

#include "common/base/config/definition.h"
#include "common/fleet/input_settings.h"
#include "common/security/bundle.h"
#include "common/security/private_file.h"

namespace dunlin::inputs {

namespace {

Result<std::string> decrypted(const std::string& value, const std::string& data_dir) {
  DUNLIN_ASSIGN(const std::string pem, security::read_private_file(security::key_file(data_dir)));
  DUNLIN_ASSIGN(const auto key, security::NodeKey::from_pem(pem));
  return fleet::decrypt_password(*key, value);
}

}  // namespace

void resolve_login(config::Table& table, const std::string& data_dir) {
  config::Tree& tree = *table.tree();
  if (table.is_remote("password") && !table.is_remote("password_file")) tree.erase("password_file");
  const config::Tree* const url = tree.find("url");
  config::Tree* const password = tree.find("password");
  if (url == nullptr) return;
  const std::string address = config::server_of(tree);
  for (const char* const key : {"url", "path"}) {
    if (table.is_remote(key) && config::has_login(tree.find(key)->text))
      table.add_error(key, config::kLoginInUrl);
  }
  if (password == nullptr || !password->remote) {
    const bool has_own = password != nullptr || tree.find("password_file") != nullptr;
    if (has_own && address != config::server_of(tree, /*of_files=*/true))
      table.add_error("password", "the device's own one is for another address; enter it again");
    return;
  }
  const std::optional<std::string> meant_for = fleet::address_of_password(password->text);
  if (!meant_for) return table.add_error("password", "this device has none yet; enter it again");
  if (*meant_for != address)
    return table.add_error("password", "the stored one is for another address; enter it again");
  if (table.is_foreign()) return;
  Result<std::string> plain = decrypted(password->text, data_dir);
  if (!plain.ok())
    return table.add_error("password", "the stored one is for another board; enter it again");
  password->text = *std::move(plain);
}

}  // namespace dunlin::inputs
