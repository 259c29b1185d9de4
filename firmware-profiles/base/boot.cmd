# U-Boot runs this script from the boot slot. slot.env names the root slot in use, and maybe another
# one to try once. The script removes that request before it starts the other slot, so that the next
# reset returns to the first one. If it cannot write slot.env, it does not try the other slot. If a
# slot cannot be loaded, it starts the other one.
setenv from ${devtype} ${devnum}:${distro_bootpart}
setenv slot a
setenv try none
if load ${from} ${kernel_addr_r} slot.env; then env import -t ${kernel_addr_r} ${filesize} slot try; fi
if test "${slot}" = a; then setenv other b; else setenv other a; fi
setenv first ${slot}
if test "${try}" = "${other}"; then
  setenv try none
  env export -t ${kernel_addr_r} slot try
  if fatwrite ${from} ${kernel_addr_r} slot.env ${filesize}; then
    setenv first ${other}
    setenv other ${slot}
  fi
fi
for each in ${first} ${other}; do
  echo "boot: starting slot ${each}"
  if load ${from} ${kernel_addr_r} ${each}/arguments.env; then
    env import -t ${kernel_addr_r} ${filesize} bootargs
    if load ${from} ${kernel_addr_r} ${each}/kernel; then
      if load ${from} ${ramdisk_addr_r} ${each}/initrd; then
        @BOOT@ ${kernel_addr_r} ${ramdisk_addr_r}:${filesize} ${@TREE@}
      fi
    fi
  fi
done
reset
