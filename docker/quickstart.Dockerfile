# ./quickstart runs itself in this image on a system where it cannot build.
FROM debian:bookworm-slim
SHELL ["/bin/bash", "-euo", "pipefail", "-c"]
WORKDIR /dunlin
COPY cmake/packages.sh cmake/
RUN source cmake/packages.sh && install_missing "${build_packages[@]}" "${fleet_packages[@]}" "${quick_packages[@]}"
COPY . .
RUN source cmake/packages.sh && build_programs quick
ENTRYPOINT ["./quickstart"]
