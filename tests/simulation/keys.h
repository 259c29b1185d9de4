#pragma once

#include <memory>

#include "common/core/log/admission.h"
#include "common/core/log/signer.h"

namespace dunlin::simulation {

// Keys of simulated nodes. Each number always gives the same key, so that runs repeat. They are not
// secret.

std::unique_ptr<Signer> fixed_key(std::uint64_t number);  // ECDSA, as in production

// Fast, insecure signing for large simulations. A signature is a hash keyed with a public value.
std::unique_ptr<Signer> light_key(std::uint64_t number);
std::unique_ptr<Verifier> make_light_verifier();

std::unique_ptr<Signer> authority_key(bool light);  // the key of the fleet's authority

// Returns a simulated certificate: the node's identity `of`, signed by `authority`.
Bytes fixed_certificate(Signer& authority, const Admitted& of);
std::unique_ptr<Admission> make_admission(const Signer& authority, Verifier& verifier);

}  // namespace dunlin::simulation
