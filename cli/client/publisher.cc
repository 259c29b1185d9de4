#include "cli/client/publisher.h"

#include "common/base/text/json.h"
#include "common/base/time/wall_clock.h"
#include "common/fleet/update/patch.h"
#include "common/security/private_file.h"
#include "gateway/server/authority/fleet_folder.h"

namespace dunlin::cli {

using update::Blob;
using update::Release;

namespace {

constexpr std::size_t kUploadPartBytes = 128 * 1024;

std::string path_of(const Blob& blob, std::uint64_t offset) {
  return "/v1/release?blob=" + to_hex(blob.hash) + "&size=" + std::to_string(blob.size) +
         "&offset=" + std::to_string(offset);
}

const Release::File* file_in(const Release& release, const std::string& name) {
  const auto found = std::ranges::find(release.files, name, &Release::File::name);
  return found == release.files.end() ? nullptr : &*found;
}

// Returns the download for a device whose files have the hashes that `hash_of` gives.
template <typename HashOf>
std::uint64_t bytes_for(const Release& release, HashOf hash_of) {
  std::uint64_t bytes = 0;
  for (const Release::File& file : release.files) {
    const Hash has = hash_of(file.name);
    const auto patch = std::ranges::find(file.patches, has, &Release::Patch::base);
    if (has != file.hash) bytes += patch == file.patches.end() ? file.whole.size : patch->blob.size;
  }
  return bytes;
}

}  // namespace

Result<Publisher> Publisher::open(const Target& gateway, const std::string& fleet_folder) {
  Publisher self;
  const Result<std::string> pem = security::read_private_file(fleet_folder + "/operator.key");
  if (!pem.ok())
    return {pem.error().code,
            pem.error().context + "; the operator signs updates, so name the fleet's --dir"};
  DUNLIN_ASSIGN(self.key_, security::NodeKey::from_pem(*pem));
  DUNLIN_ASSIGN(self.certificate_, server::read_certificate(fleet_folder + "/operator.crt"));
  DUNLIN_ASSIGN(self.authority_, server::read_certificate(fleet_folder + "/authority.crt"));
  DUNLIN_ASSIGN(self.gateway_, open_node(gateway));
  return self;
}

Result<void> Publisher::add_earlier(const std::string& manifest) {
  const Result<Hash> hash = update::hash_from(manifest);
  if (!hash.ok()) return {};
  const Result<Bytes> bytes = download({*hash, update::kManifestBytesMax});
  if (!bytes.ok()) return bytes.error().code == Errc::not_found ? Result<void>() : bytes.error();
  if (Result<Release> release = update::open_release(*bytes, authority_.node()); release.ok())
    earlier_.push_back(*std::move(release));
  return {};
}

Result<Publisher::Published> Publisher::publish(const image::ReleaseFiles& files, bool downgrade) {
  std::erase_if(earlier_, [&](const Release& each) { return each.target != files.target; });
  Release release{files.target, files.version, utc_now(), downgrade};
  // Devices refuse a release that was signed before theirs, even if that clock was wrong.
  for (const Release& each : earlier_) release.time = std::max(release.time, each.time + 1);
  for (const auto& [name, content] : files.files) {
    DUNLIN_ASSIGN(Release::File file, add_file(name, content));
    release.files.push_back(std::move(file));
  }
  DUNLIN_ASSIGN(const Bytes manifest,
                update::sign_release(release, *key_, {authority_.der(), certificate_.der()}));
  DUNLIN_ASSIGN(const Blob blob, upload(manifest));
  Published published{to_hex(blob.hash),
                      blob.size + bytes_for(release, [](const std::string&) { return Hash(); })};
  const auto consider = [&](auto hash_of) {
    published.patch_bytes = std::min(published.patch_bytes.value_or(UINT64_MAX),
                                     blob.size + bytes_for(release, hash_of));
  };
  for (const image::ReleaseFiles& base : bases_) {
    consider([&](const std::string& name) {
      return base.files.contains(name) ? sha256(as_bytes(base.files.at(name).content)) : Hash();
    });
  }
  for (const Release& base : earlier_) {
    consider([&](const std::string& name) {
      return file_in(base, name) != nullptr ? file_in(base, name)->hash : Hash();
    });
  }
  return published;
}

Result<Release::File> Publisher::add_file(const std::string& name,
                                          const image::ReleaseFiles::File& content) {
  const ByteView bytes = as_bytes(content.content);
  Release::File file{name, content.executable, bytes.size(), sha256(bytes)};
  // Blobs of an earlier release with the same file need not be made again.
  for (const Release& release : earlier_) {
    const Release::File* const old = file_in(release, name);
    if (old == nullptr || old->hash != file.hash || file.whole != Blob()) continue;
    DUNLIN_ASSIGN(const bool has_whole, holds(old->whole));
    if (has_whole) file.whole = old->whole;
    for (const Release::Patch& patch : old->patches) {
      DUNLIN_ASSIGN(const bool has_patch, holds(patch.blob));
      if (has_whole && has_patch && file.patches.size() < 4) file.patches.push_back(patch);
    }
  }
  if (file.whole == Blob()) {
    DUNLIN_ASSIGN(const Bytes whole, update::make_patch(bytes, {}));
    DUNLIN_ASSIGN(file.whole, upload(whole));
  }
  for (const image::ReleaseFiles& base : bases_) {
    if (base.files.contains(name))
      DUNLIN_TRY(add_patch(file, bytes, as_bytes(base.files.at(name).content)));
  }
  for (const Release& release : earlier_) {
    const Release::File* const old = file_in(release, name);
    if (old == nullptr || old->hash == file.hash ||
        std::ranges::count(file.patches, old->hash, &Release::Patch::base) > 0)
      continue;
    const Result<Bytes> whole = download(old->whole);
    if (!whole.ok() && whole.error().code == Errc::not_found) continue;
    if (!whole.ok()) return whole.error();
    DUNLIN_ASSIGN(const Bytes base,
                  update::apply_patch(*whole, {}, static_cast<std::size_t>(old->size)));
    DUNLIN_TRY(add_patch(file, bytes, base));
  }
  return file;
}

Result<void> Publisher::add_patch(Release::File& file, ByteView content, ByteView base) {
  const Hash hash = sha256(base);
  if (hash == file.hash || std::ranges::count(file.patches, hash, &Release::Patch::base) > 0)
    return {};
  DUNLIN_ASSIGN(const Bytes patch, update::make_patch(content, {base}));
  DUNLIN_ASSIGN(const Blob blob, upload(patch));
  file.patches.push_back({hash, blob});
  return {};
}

Result<bool> Publisher::holds(const Blob& blob) {
  DUNLIN_ASSIGN(const auto answer, gateway_->send({"POST", path_of(blob, blob.size)}));
  return parse_json(answer.body).at("complete").get<bool>();
}

// The gateway answers each part with the number of bytes that it has, so an upload resumes.
Result<Blob> Publisher::upload(ByteView bytes) {
  const Blob blob{sha256(bytes), bytes.size()};
  for (std::size_t at = 0;;) {
    const std::string part(as_text(bytes).substr(at, kUploadPartBytes));
    DUNLIN_ASSIGN(const auto answer, gateway_->send({"POST", path_of(blob, at), part}));
    const nlohmann::json state = parse_json(answer.body);
    if (state.at("complete") == true) return blob;
    const auto received = state.at("received").get<std::size_t>();
    if (received == at || received > bytes.size())
      return {Errc::io, "the gateway does not take the upload; look at its log"};
    at = received;
  }
}

Result<Bytes> Publisher::download(const Blob& blob) {
  Bytes bytes;
  while (bytes.size() < blob.size) {
    DUNLIN_ASSIGN(const auto answer, gateway_->send({"GET", path_of(blob, bytes.size())}));
    if (answer.body.empty()) break;
    bytes.insert(bytes.end(), answer.body.begin(), answer.body.end());
  }
  if (sha256(bytes) == blob.hash) return bytes;
  return {Errc::bad_hash, "the gateway's file releases/" + to_hex(blob.hash) +
                              " is damaged; delete it, and run this command again"};
}

}  // namespace dunlin::cli
