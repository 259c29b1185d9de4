#include "gateway/enrolment/shared_credentials.h"

#include <fstream>

#include "common/base/data_files.h"
#include "common/base/telemetry/log.h"
#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "common/http/json_text.h"
#include "common/security/bundle.h"
#include "common/security/keys.h"
#include "common/security/private_file.h"

namespace dunlin::gateway {

namespace {

std::string signed_text_of(const nlohmann::json& copy) {
  return "dunlin/1 credentials " + std::to_string(SharedCredentials::version_of(copy)) + " " +
         text_of(copy, "items");
}

}  // namespace

SharedCredentials::SharedCredentials(const feature::ServerCopies& stores,
                                     const std::string& data_dir, std::function<void()> on_saved)
    : stores_(stores),
      file_(data_dir + "/" + kSignedCredentialsFile),
      key_file_(security::key_file(data_dir)),
      on_saved_(std::move(on_saved)) {
  std::ifstream in(file_);
  last_ = parse_json(std::string(std::istreambuf_iterator<char>(in), {}));
  if (!last_.is_object()) last_ = nullptr;
}

std::int64_t SharedCredentials::version_of(const nlohmann::json& copy) {
  const auto found = copy.find("version");
  return found != copy.end() && found->is_number_integer() ? found->get<std::int64_t>() : 0;
}

nlohmann::json SharedCredentials::last() const {
  const std::lock_guard lock(mutex_);
  return last_;
}

// A full disk must not hold up a revocation, and only a restore needs the file.
void SharedCredentials::keep(nlohmann::json copy) {
  last_ = std::move(copy);
  (void)security::write_private_file(file_, last_.dump() + "\n");
  on_saved_();
}

Result<nlohmann::json> SharedCredentials::sign() {
  const std::lock_guard lock(mutex_);
  // Leave out a damaged item, so that further servers keep their intact one.
  nlohmann::json items = nlohmann::json::object();
  for (const auto& [name, store] : stores_.items) {
    if (const Result<std::string> text = store.read(); text.ok()) items[name] = *text;
  }
  nlohmann::json copy{{"version", std::max(utc_now(), version_of(last_) + 1)},
                      {"items", items.dump()}};
  if (text_of(copy, "items") == text_of(last_, "items")) return last_;
  DUNLIN_ASSIGN(const auto key, security::NodeKey::load_or_create(key_file_));
  DUNLIN_ASSIGN(const Signature signature, key->sign(as_bytes(signed_text_of(copy))));
  copy["signature"] = to_hex(signature);
  keep(copy);
  return copy;
}

Result<void> SharedCredentials::take_back(const nlohmann::json& copy) {
  const std::lock_guard lock(mutex_);
  DUNLIN_ASSIGN(const nlohmann::json own, sign());
  const Result<Bytes> given = from_hex(text_of(copy, "signature"));
  Signature signature{};
  if (version_of(copy) <= version_of(own) || !given.ok() || given->size() != signature.size())
    return {};
  std::ranges::copy(*given, signature.begin());
  DUNLIN_ASSIGN(const auto key, security::NodeKey::load_or_create(key_file_));
  const auto verifier = security::make_openssl_verifier();
  if (!verifier->verify(key->public_key(), as_bytes(signed_text_of(copy)), signature).ok())
    return {};
  telemetry::info("credentials_taken_back");
  return install(copy);
}

Result<void> SharedCredentials::install(const nlohmann::json& copy) {
  const std::lock_guard lock(mutex_);
  const auto items = parse_json(text_of(copy, "items"));
  Result<void> outcome;
  for (const auto& [name, store] : stores_.items) {
    const std::string wanted = text_of(items, name.c_str());
    const Result<std::string> present = store.read();
    if (!items.contains(name) || (!unsaved_ && present.ok() && *present == wanted)) continue;
    if (const Result<void> replaced = store.replace(wanted); !replaced.ok()) outcome = replaced;
  }
  unsaved_ = !outcome.ok();
  DUNLIN_TRY(outcome);
  keep({{"version", version_of(copy)},
        {"items", text_of(copy, "items")},
        {"signature", text_of(copy, "signature")}});
  return {};
}

}  // namespace dunlin::gateway
