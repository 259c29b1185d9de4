#include "agent/updater/installer.h"

#include "common/fleet/update/patch.h"

namespace dunlin::updater {

using update::Release;
using update::Request;
using update::Status;

namespace {

constexpr std::size_t kRequestBytesMax = 4096;

bool is_unfinished(const Status& status) {
  return status.state == "installed" || status.state == "trying";
}

}  // namespace

Result<Request> Installer::read_request() const {
  const std::string path = blobs_.folder() + "/" + update::kRequestFile;
  DUNLIN_ASSIGN(const Bytes text, update::read_part(path, {0, kRequestBytesMax}));
  return update::read_request(as_text(text));
}

// Copies the blob into memory before checking it, because the agent's user can change the file.
Result<Bytes> Installer::read_blob(const update::Blob& blob) const {
  DUNLIN_ASSIGN(Bytes bytes, update::read_part(blobs_.path(blob.hash),
                                               {0, static_cast<std::size_t>(blob.size)}));
  if (sha256(bytes) != blob.hash)
    return {Errc::bad_hash, "a file of the release was changed after it was signed"};
  return bytes;
}

Installer::Source Installer::source_of(const Release::File& file) const {
  const Result<update::MappedFile> base = slots_.read(file.name);
  if (!base.ok()) return {{}, file.whole};
  const Hash hash = sha256(base->bytes());
  if (hash == file.hash) return {*base, std::nullopt};
  for (const Release::Patch& patch : file.patches) {
    if (patch.base == hash) return {*base, patch.blob};
  }
  return {{}, file.whole};
}

Result<void> Installer::step() {
  DUNLIN_ASSIGN(const Request request, read_request());
  Status status = slots_.status();
  const bool same = status.rollout == request.rollout;
  if (same && request.step == "keep" && status.state == "trying" &&
      status.slot == slots_.running()) {
    DUNLIN_TRY(slots_.choose(status.slot));
    status.state = "kept";
    return slots_.record(status);
  }
  if (is_unfinished(status) || (same && status.state != "planned") ||
      (request.step != "plan" && request.step != "install"))
    return {};
  status = {"", request.rollout, slots_.other(), request.healthy_for, request.rollback_after};
  const Result<void> done = advance(request, status);
  if (!done.ok())
    status = {.state = "failed",
              .rollout = request.rollout,
              .detail = done.error().context,
              .reason = done.error().reason};
  // Record the state before telling the boot loader to try the new slot. Otherwise the new version
  // could start without the timer that ends its trial.
  DUNLIN_TRY(slots_.record(status));
  if (status.state != "installed") return {};
  const Result<void> armed = slots_.try_other();
  return armed.ok() ? armed : give_up(armed.error().context);
}

Result<void> Installer::advance(const Request& request, Status& status) {
  DUNLIN_ASSIGN(const Bytes manifest, read_blob({request.manifest, update::kManifestBytesMax}));
  DUNLIN_ASSIGN(const NodeId authority, slots_.authority());
  DUNLIN_ASSIGN(const Release release, update::open_release(manifest, authority));
  update::Running running{{}, version_};
  DUNLIN_ASSIGN(running.target, slots_.target());
  if (const auto own = slots_.read(update::kManifestFile); own.ok()) {
    DUNLIN_ASSIGN(const Release installed, update::read_release(own->bytes()));
    running.time = installed.time;
  }
  DUNLIN_TRY(update::check_succeeds(release, running));
  if (request.step == "install") {
    status.state = "installed";
    return install(release, manifest);
  }
  for (const Release::File& file : release.files) {
    if (const Source source = source_of(file); source.blob) status.needs.push_back(*source.blob);
  }
  if (status.needs.empty()) {
    status.state = "kept";
    status.detail = "the device runs this version already";
  } else {
    status.state = "planned";
    status.signer = release.signer;
  }
  return {};
}

Result<void> Installer::install(const Release& release, ByteView manifest) {
  // Make the running slot the default before overwriting the other one. The other slot may still be
  // the default, if the boot loader could not load it and fell back to the running slot.
  DUNLIN_TRY(slots_.choose(slots_.running()));
  DUNLIN_TRY(slots_.prepare(release));
  for (const Release::File& file : release.files) {
    const Source source = source_of(file);
    if (!source.blob) {
      DUNLIN_TRY(slots_.write(file, source.base.bytes()));
      continue;
    }
    DUNLIN_ASSIGN(const Bytes patch, read_blob(*source.blob));
    DUNLIN_ASSIGN(const Bytes content, update::apply_patch(patch, {source.base.bytes()},
                                                           static_cast<std::size_t>(file.size)));
    if (sha256(content) != file.hash)
      return {Errc::bad_hash, file.name + " does not have the content that was signed"};
    DUNLIN_TRY(slots_.write(file, content));
  }
  return slots_.write({update::kManifestFile}, manifest);
}

Result<void> Installer::start(const std::string& started) {
  Status status = slots_.status();
  if (!is_unfinished(status)) return {};
  if (started != status.slot)
    return give_up(status.state == "installed"
                       ? "the new version did not start, or the power failed"
                       : "the device restarted during the trial: it hung, or the power failed");
  // Make sure that the next boot uses the old slot. The boot loader should have cleared the request
  // to try the new slot once, but it may be unable to write.
  DUNLIN_TRY(slots_.choose(status.slot == "a" ? "b" : "a"));
  status.state = "trying";
  return slots_.record(status);
}

Result<void> Installer::give_up(const std::string& reason) {
  Status status = slots_.status();
  if (!is_unfinished(status)) return {};
  DUNLIN_TRY(slots_.choose(status.slot == "a" ? "b" : "a"));
  status.state = "failed";
  status.detail = reason;
  return slots_.record(status);
}

Result<void> Installer::expire() {
  const Status status = slots_.status();
  const Result<Request> last = read_request();
  const bool spoke = last.ok() && last->rollout == status.rollout && !last->detail.empty();
  return give_up("the new version was not healthy within " +
                 std::to_string(status.rollback_after / std::chrono::seconds(1)) + " s: " +
                 (spoke ? last->detail : "Dunlin crashed or hung before it said anything"));
}

}  // namespace dunlin::updater
