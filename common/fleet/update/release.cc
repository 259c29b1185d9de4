#include "common/fleet/update/release.h"

#include <algorithm>
#include <set>

#include "common/core/codec/cbor.h"
#include "common/fleet/desired_state.h"
#include "common/fleet/report.h"

namespace dunlin::update {

namespace {

constexpr std::uint64_t kReleaseFormat = 1;

struct Envelope {
  ByteView body;
  Certificates certificates;
  Signature signature{};
};

// The prefix keeps a signature of a release from being valid for any other kind of message.
Bytes statement_of(ByteView body) {
  const std::string text = "dunlin release 1\n" + std::string(as_text(body));
  return {text.begin(), text.end()};
}

bool is_file_name(const std::string& name) {
  const std::string parts = "/" + name + "/";
  const auto has = [&](const char* text) { return parts.find(text) != parts.npos; };
  return name.size() <= 200 && name != kManifestFile && !has("//") && !has("/./") && !has("/../") &&
         std::ranges::all_of(name, [](char c) { return c > ' ' && c < 0x7f; });
}

void write_blob(CborWriter& w, const Blob& blob) {
  w.bytes(blob.hash);
  w.uint(blob.size);
}

Result<Blob> read_blob(CborReader& r) {
  Blob blob;
  DUNLIN_TRY(r.bytes_into(blob.hash));
  DUNLIN_ASSIGN(blob.size, r.uint());
  if (blob.size > kFileBytesMax) return r.error(Errc::too_large, "a file exceeds 256 MiB");
  return blob;
}

Result<Release::File> read_file_entry(CborReader& r) {
  Release::File file;
  DUNLIN_TRY(r.array_of(7));
  DUNLIN_ASSIGN(file.name, r.text());
  if (!is_file_name(file.name)) return r.error(Errc::malformed, "a file has an unusable name");
  DUNLIN_ASSIGN(file.executable, r.boolean());
  DUNLIN_ASSIGN(const Blob content, read_blob(r));
  file.hash = content.hash;
  file.size = content.size;
  DUNLIN_ASSIGN(file.whole, read_blob(r));
  DUNLIN_ASSIGN(const std::uint64_t count, r.array());
  for (std::uint64_t i = 0; i < count; ++i) {
    Release::Patch& patch = file.patches.emplace_back();
    DUNLIN_TRY(r.array_of(3));
    DUNLIN_TRY(r.bytes_into(patch.base));
    DUNLIN_ASSIGN(patch.blob, read_blob(r));
  }
  return file;
}

Result<Release> read_body(ByteView body) {
  CborReader r(body);
  Release release;
  DUNLIN_TRY(r.array_of(5));
  DUNLIN_ASSIGN(release.target, r.text());
  DUNLIN_ASSIGN(release.version, r.text());
  DUNLIN_ASSIGN(release.time, r.integer());
  DUNLIN_ASSIGN(release.downgrade, r.boolean());
  DUNLIN_ASSIGN(const std::uint64_t count, r.array());
  std::set<std::string> names;
  for (std::uint64_t i = 0; i < count; ++i) {
    DUNLIN_ASSIGN(Release::File file, read_file_entry(r));
    if (!names.insert(file.name).second) return r.error(Errc::malformed, "a file is named twice");
    release.files.push_back(std::move(file));
  }
  DUNLIN_TRY(r.finish());
  return release;
}

Result<Envelope> read_envelope(ByteView manifest) {
  if (manifest.size() > kManifestBytesMax)
    return {Errc::too_large, "the release's manifest exceeds 256 KiB"};
  CborReader r(manifest);
  DUNLIN_TRY(r.array_of(5));
  DUNLIN_ASSIGN(const std::uint64_t format, r.uint());
  if (format != kReleaseFormat)
    return {Errc::unsupported, "the release has a later format; install an earlier release first"};
  Envelope envelope;
  DUNLIN_ASSIGN(envelope.body, r.bytes());
  DUNLIN_ASSIGN(envelope.certificates.authority, r.bytes());
  DUNLIN_ASSIGN(envelope.certificates.signer, r.bytes());
  DUNLIN_TRY(r.bytes_into(envelope.signature));
  DUNLIN_TRY(r.finish());
  return envelope;
}

}  // namespace

std::vector<Blob> Release::blobs() const {
  std::vector<Blob> all;
  for (const File& file : files) {
    for (const Patch& patch : file.patches) all.push_back(patch.blob);
  }
  for (const File& file : files) all.push_back(file.whole);
  return all;
}

Result<Bytes> sign_release(const Release& release, Signer& key, Certificates certificates) {
  Bytes body, out;
  CborWriter w(body), outer(out);
  w.array(5);
  w.text(release.target);
  w.text(release.version);
  w.integer(release.time);
  w.boolean(release.downgrade);
  w.array(release.files.size());
  for (const Release::File& file : release.files) {
    if (!is_file_name(file.name))
      return {Errc::invalid_argument, "a release cannot have a file called " + file.name};
    w.array(7);
    w.text(file.name);
    w.boolean(file.executable);
    write_blob(w, {file.hash, file.size});
    write_blob(w, file.whole);
    w.array(file.patches.size());
    for (const Release::Patch& patch : file.patches) {
      w.array(3);
      w.bytes(patch.base);
      write_blob(w, patch.blob);
    }
  }
  DUNLIN_ASSIGN(const Signature signature, key.sign(statement_of(body)));
  outer.array(5);
  outer.uint(kReleaseFormat);
  outer.bytes(body);
  outer.bytes(certificates.authority);
  outer.bytes(certificates.signer);
  outer.bytes(signature);
  DUNLIN_TRY(read_release(out));
  return out;
}

Result<Release> open_release(ByteView manifest, const NodeId& authority) {
  using security::Certificate;
  DUNLIN_ASSIGN(const Envelope envelope, read_envelope(manifest));
  DUNLIN_ASSIGN(const auto issuer, Certificate::from_der(envelope.certificates.authority));
  if (issuer.node() != authority || !security::is_signed_by_itself(issuer))
    return {Errc::untrusted, "the release was signed in another fleet"};
  DUNLIN_ASSIGN(const auto signer, Certificate::from_der(envelope.certificates.signer));
  DUNLIN_TRY(security::verify(signer, issuer, std::nullopt));
  // An agent may have the operator's role for tables, but a stolen device must not sign releases.
  if (!signer.member() || signer.member()->role != "operator" || signer.member()->is_agent())
    return {Errc::untrusted, "the signer of the release is not the fleet's operator"};
  const Result<void> verified = security::make_mbedtls_verifier()->verify(
      signer.public_key(), statement_of(envelope.body), envelope.signature);
  if (!verified.ok()) return {Errc::bad_signature, "the release was changed after it was signed"};
  DUNLIN_ASSIGN(Release release, read_body(envelope.body));
  release.signer = signer.node();
  return release;
}

Result<Release> read_release(ByteView manifest) {
  DUNLIN_ASSIGN(const Envelope envelope, read_envelope(manifest));
  return read_body(envelope.body);
}

Result<void> check_succeeds(const Release& release, const Running& running) {
  if (release.target != running.target)
    return Error{
        Errc::untrusted,
        "the release is for " + release.target + ", but this device runs " + running.target,
        fleet::kOtherTarget};
  if (release.time < running.time)
    return {Errc::untrusted, "the release was signed before the one that this device runs"};
  if (!release.downgrade && fleet::is_older(release.version, running.version))
    return Error{Errc::untrusted,
                 "version " + release.version + " is older than " + running.version +
                     "; use --downgrade if you mean it",
                 fleet::kLowerVersion};
  return {};
}

Result<Hash> hash_from(std::string_view hex) {
  Hash hash;
  const Result<Bytes> bytes = from_hex(hex);
  if (!bytes.ok() || bytes->size() != hash.size())
    return {Errc::malformed, "a SHA-256 must have 64 hex digits"};
  std::ranges::copy(*bytes, hash.begin());
  return hash;
}

}  // namespace dunlin::update
